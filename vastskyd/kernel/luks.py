"""Creates and unlocks LUKS2 headers with cryptsetup.

cryptsetup sees only a copy of the header in memory, and reads the key from standard input. So
it cannot block on a leg or change a volume, and needs no lock directory, keyring or udev. It
decrypts key slots with OpenSSL, not with AF_ALG (crypt_cipher_init in its crypto_openssl.c).
"""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final

import msgspec

from vastskyd.kernel import direct_io, subprocesses
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, DeniedError, DeviceError
from vastskyd.model.units import SECTOR_BYTES

CIPHER: Final = "aes-xts-plain64"
TIMEOUT_S: Final = 30.0
# Both copies of the binary header start with a signature (LUKS2 On-Disk Format Specification).
_SIGNATURES: Final = {0: b"LUKS\xba\xbe", 16384: b"SKUL\xba\xbe"}
_SECTOR_SIZES: Final = (512, 1024, 2048, 4096)
_VOLUME_KEY: Final = re.compile(r"^MK dump:((?:\s+[0-9a-f]{2}){64})\s*\Z", re.MULTILINE)
# Exit statuses, from cryptsetup(8).
_INVALID, _WRONG_PASSPHRASE = 1, 2
_RESTORE_HINT: Final = "roll the volume back to a snapshot, or restore a backup"


class VolumeKey(msgspec.Struct, frozen=True):
    """The key of a volume's data as hexadecimal digits, and the size of the encrypted units."""

    digits: str
    sector_bytes: int

    def __repr__(self) -> str:
        return f"VolumeKey(sector_bytes={self.sector_bytes})"


class _Segment(msgspec.Struct, frozen=True):
    type: str
    offset: str
    iv_tweak: str = ""
    encryption: str = ""
    sector_size: int = 0
    integrity: Any = None


class _Area(msgspec.Struct, frozen=True):
    encryption: str = ""


class _KeySlot(msgspec.Struct, frozen=True):
    area: _Area


class _Metadata(msgspec.Struct, frozen=True):
    segments: dict[str, _Segment]
    keyslots: dict[str, _KeySlot]


def check_installed() -> None:
    if shutil.which("cryptsetup", path=subprocesses.ENVIRONMENT["PATH"]) is None:
        raise DeviceError(
            "cryptsetup is not installed",
            hint="install it: `apt install cryptsetup-bin`, or `dnf install cryptsetup`",
        )


async def new_header(key: str, sector_bytes: int) -> bytes:
    """Returns a header with a random volume key. `key` is random too, so it needs no stretching."""
    options = (
        "--type=luks2", f"--offset={HEADER_BYTES // SECTOR_BYTES}", "--luks2-metadata-size=16k",
        f"--cipher={CIPHER}", "--key-size=512", f"--sector-size={sector_bytes}",
        "--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000", "--hash=sha256",
    )  # fmt: skip
    with _image(b"") as image:
        await _cryptsetup("luksFormat", options, image, key)
        return os.pread(image, HEADER_BYTES, 0)


async def unlock(header: bytes, key: str) -> VolumeKey:
    """Raises DamagedError if the header is unusable, and DeniedError if the key does not fit."""
    with _image(header) as image:
        dump = await _cryptsetup("luksDump", ("--dump-json-metadata",), image, key, _INVALID)
        if dump.status:
            raise DamagedError("its LUKS header is missing or damaged", hint=_RESTORE_HINT)
        sector_bytes = _checked_sector_bytes(dump.output)
        dump = await _cryptsetup("luksDump", ("--dump-volume-key",), image, key, _WRONG_PASSPHRASE)
    if dump.status:
        raise DeniedError(
            "the key does not open its LUKS header, which is damaged or was replaced",
            hint=_RESTORE_HINT,
        )
    if (match := _VOLUME_KEY.search(dump.output)) is None:
        raise DeviceError("cryptsetup has not returned a 512-bit volume key")
    return VolumeKey("".join(match[1].split()), sector_bytes)


def _checked_sector_bytes(text: str) -> int:
    """Refuses other parameters than `new_header` sets, since headers are not authenticated. A key
    slot with the null cipher, for example, would yield a known volume key for any passphrase."""
    refusal = DamagedError("its LUKS header has unsupported parameters", hint=_RESTORE_HINT)
    try:
        metadata = msgspec.json.decode(text, type=_Metadata)
        (segment,) = metadata.segments.values()
    except (*DECODE_ERRORS, ValueError):
        raise refusal from None
    if (
        segment != _Segment("crypt", str(HEADER_BYTES), "0", CIPHER, segment.sector_size)
        or segment.sector_size not in _SECTOR_SIZES
        or {slot.area.encryption for slot in metadata.keyslots.values()} != {CIPHER}
    ):
        raise refusal
    return segment.sector_size


def encrypted_zeros(key: VolumeKey, length_bytes: int) -> bytes:
    """Returns what dm-crypt stores for zeros at the start of a volume. Its IV counts 512-byte
    sectors whatever the sector size, since LUKS2 does not set iv_large_sectors."""
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes  # noqa: PLC0415 - slow to load

    aes, zeros = algorithms.AES(bytes.fromhex(key.digits)), bytes(key.sector_bytes)
    sectors = range(0, length_bytes // SECTOR_BYTES, key.sector_bytes // SECTOR_BYTES)
    ciphers = (Cipher(aes, modes.XTS(each.to_bytes(16, "little"))) for each in sectors)
    return b"".join(cipher.encryptor().update(zeros) for cipher in ciphers)


def write_header(device: str, header: bytes, data: bytes) -> None:
    """Writes the header and the data after it, unless the device has one. May sleep in the kernel.

    The signatures are written last, so a header that has one is complete. It is written again,
    because after a power failure some legs may lack the signatures.
    """
    with direct_io.opened(device, os.O_RDWR) as lock:
        data = data[: os.lseek(lock, 0, os.SEEK_END) - HEADER_BYTES]  # a guest disk may be smaller
        # Excludes the call of a killed vastskyd. direct_io.write locks the written range itself.
        direct_io.lock_exclusive(lock, HEADER_BYTES + len(data), 1)
        found = direct_io.read(device, 0, HEADER_BYTES)
        if any(found.startswith(signature, at) for at, signature in _SIGNATURES.items()):
            header = found
        else:
            direct_io.write(device, 0, _with_signatures(header, signed=False) + data)
        direct_io.write(device, 0, _with_signatures(header, signed=True))


def _with_signatures(header: bytes, *, signed: bool) -> bytes:
    changed = bytearray(header)
    for at, signature in _SIGNATURES.items():
        changed[at : at + len(signature)] = signature if signed else bytes(len(signature))
    return bytes(changed)


@contextmanager
def _image(header: bytes) -> Iterator[int]:
    """Yields a memory file with the header. cryptsetup requires some data after it."""
    with subprocesses.memory_file(header) as image:
        os.ftruncate(image, 2 * HEADER_BYTES)
        yield image


async def _cryptsetup(
    action: str, options: tuple[str, ...], image: int, key: str, *failures: int
) -> subprocesses.Outcome:
    check_installed()
    argv = (
        "cryptsetup", action, "--batch-mode", "--disable-locks", "--key-file=-", *options,
        f"/proc/self/fd/{image}",
    )  # fmt: skip
    return await subprocesses.run(argv, TIMEOUT_S, ok=(0, *failures), text=key, keep=(image,))
