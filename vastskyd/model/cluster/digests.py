"""Identifies settings, so that a head can say which ones its report refers to."""

import hashlib

import msgspec

from vastskyd.model.record import Record

_DIGITS = 16


def digest_of(settings: Record) -> str:
    return hashlib.sha256(msgspec.msgpack.encode(settings)).hexdigest()[:_DIGITS]
