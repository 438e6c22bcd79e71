"""Encodes the structured columns of the index as MessagePack.

Attributes and settings end with a CRC-32, as a member that decoders ignore. Records of release
0.4.0 have none.
"""

import functools
import zlib
from typing import Final

import msgspec

from vastskyd.objects.errors import CorruptError, InvalidArgumentError
from vastskyd.objects.index.database import Row
from vastskyd.objects.values import RECORD_BYTES_MAX, Attributes, BucketSettings, Checksum

_ENCODER: Final = msgspec.msgpack.Encoder()
_CHECKSUM: Final = msgspec.msgpack.Decoder(Checksum)
_ATTRIBUTES: Final = msgspec.msgpack.Decoder(Attributes)
_SETTINGS: Final = msgspec.msgpack.Decoder(BucketSettings)
# The member's name, and the type of a 32-bit integer.
_CRC: Final = b"\xa7row_crc\xce"


def _encode(record: Attributes | BucketSettings | Checksum) -> bytes:
    try:
        encoded = _ENCODER.encode(record)
    except (UnicodeError, OverflowError) as error:
        raise InvalidArgumentError(f"A value cannot be stored: {error}") from error
    if len(encoded) > RECORD_BYTES_MAX:
        raise InvalidArgumentError(f"The attributes or settings exceed {RECORD_BYTES_MAX} bytes.")
    return encoded


def _crc(encoded: bytes, columns: Row) -> bytes:
    return zlib.crc32(encoded, zlib.crc32(_ENCODER.encode(columns))).to_bytes(4)


def encode(record: Attributes | BucketSettings, columns: Row = ()) -> bytes:
    """Encodes the record with a CRC that also covers `columns`, which decoding needs again."""
    plain = _encode(record)
    encoded = bytes([plain[0] + 1]) + plain[1:] + _CRC  # the first byte counts up to 15 members
    return encoded + _crc(encoded, columns)


def _decode[T](decoder: msgspec.msgpack.Decoder[T], encoded: bytes, columns: Row, owner: str) -> T:
    try:
        if not encoded.endswith(_CRC, 0, -4) or encoded[-4:] == _crc(encoded[:-4], columns):
            return decoder.decode(encoded)
    except (msgspec.DecodeError, UnicodeError):
        pass
    raise CorruptError(f"The {owner}'s row in the index is corrupt.")


def decode_attributes(encoded: bytes, columns: Row = ()) -> Attributes:
    return _decode(_ATTRIBUTES, encoded, columns, "object")


@functools.lru_cache(maxsize=32)  # Every request reads its bucket's settings.
def decode_settings(encoded: bytes) -> BucketSettings:
    return _decode(_SETTINGS, encoded, (), "bucket")


def encode_checksum(checksum: Checksum | None) -> bytes | None:
    return None if checksum is None else _encode(checksum)


def decode_checksum(encoded: bytes | None) -> Checksum | None:
    return None if encoded is None else _decode(_CHECKSUM, encoded, (), "object")
