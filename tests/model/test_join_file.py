"""Tests the reading of join files. test_smb_domain.py gives the written ones to Samba."""

import base64
import struct
import textwrap
from contextlib import suppress

import pytest

from tests.model.join_fixtures import TEXT, edited
from vastskyd.model.errors import InvalidError
from vastskyd.model.join_file import account_of, secret_of


def test_the_account_is_read() -> None:
    account = account_of(secret_of(TEXT))
    assert (account.host, account.workgroup) == ("docs.ad.test", "AD")
    assert account.controller == "192.0.2.2"
    assert f"{account.domain_sid}-".encode("utf-16-le") in base64.b64decode(TEXT)
    assert secret_of(f"\ufeff{textwrap.fill(TEXT)}\0\r\n") == secret_of(TEXT)


def test_damage_never_yields_another_account() -> None:
    data, secret = base64.b64decode(TEXT), secret_of(TEXT)
    for at in range(len(data)):
        with pytest.raises(InvalidError):
            secret_of(base64.b64encode(data[:at]).decode())
        damaged = data[:at] + bytes([data[at] ^ 0x41]) + data[at + 1 :]
        with suppress(InvalidError):
            assert secret_of(base64.b64encode(damaged).decode()) == secret


def test_other_text_and_unsafe_names_are_refused() -> None:
    names = (edited("DOCS", "D\n[a"), edited("ad.test", "%U.test"), edited("AD", "A:"))
    for text in ("hunter2", "ä", TEXT * 2, TEXT * 100, *names):
        with pytest.raises(InvalidError) as refusal:
            secret_of(text)
        assert text[:8] not in refusal.value.message


def test_the_default_password_is_refused() -> None:
    data = base64.b64decode(secret_of(TEXT))
    (count,) = struct.unpack_from("<I", data, 180)
    password = struct.pack("<3I", 5, 0, 5) + "docs\0\0".encode("utf-16-le")
    body = data[16:180] + password + data[192 + 2 * (count + count % 2) :]
    with pytest.raises(InvalidError, match="is its name"):
        account_of(base64.b64encode(data[:8] + struct.pack("<Q", len(body)) + body).decode())
