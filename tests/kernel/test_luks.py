"""Tests LUKS headers and stored keys with the real cryptsetup and systemd-creds, on files."""
# ruff: noqa: ASYNC221, ASYNC240

import hashlib
import os
import re
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from tests.requirements import require_program, require_root
from vastskyd.kernel import direct_io, luks, subprocesses
from vastskyd.kernel.devicemapper.crypt import crypt_table, read_key
from vastskyd.kernel.key_files import KeyFiles
from vastskyd.model.cluster.keys import HEADER_BYTES, id_of_key, make_key
from vastskyd.model.errors import DamagedError, DeniedError, DeviceError
from vastskyd.model.units import MIB
from vastskyd.peers import private_files
from vastskyd.ports.crypt import CryptTable

KEY, OTHER_KEY = make_key("1" * 64), make_key("2" * 64)
METADATA_BYTES = 16384


@pytest.fixture
def cryptsetup() -> str:
    return require_program("cryptsetup", "cryptsetup-bin")


@pytest.fixture
def device(tmp_path: Path, cryptsetup: str, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(os, "O_DIRECT", 0)  # not every file system has it
    path = tmp_path / "device"
    path.write_bytes(bytes(4 * MIB))
    return path


async def format_device(device: Path, key: str = KEY, sector_bytes: int = 512) -> luks.VolumeKey:
    header = await luks.new_header(key, sector_bytes)
    volume_key = await luks.unlock(header, key)
    luks.write_header(str(device), header, luks.encrypted_zeros(volume_key, MIB))
    return volume_key


def header_of(device: Path) -> bytes:
    return device.read_bytes()[:HEADER_BYTES]


async def test_only_its_key_unlocks_a_header(device: Path) -> None:
    with pytest.raises(DamagedError, match="missing or damaged"):
        await luks.unlock(header_of(device), KEY)
    volume_key = await format_device(device, sector_bytes=4096)
    assert volume_key.sector_bytes == 4096
    assert volume_key.digits not in repr(volume_key)
    assert await luks.unlock(header_of(device), KEY) == volume_key
    with pytest.raises(DeniedError, match="does not open"):
        await luks.unlock(header_of(device), OTHER_KEY)
    assert await luks.unlock(await luks.new_header(KEY, 4096), KEY) != volume_key
    assert bytes.fromhex(volume_key.digits)[:16] not in device.read_bytes()


@pytest.mark.parametrize("lost", [0, METADATA_BYTES])
async def test_one_copy_of_the_metadata_suffices(device: Path, lost: int) -> None:
    volume_key = await format_device(device)
    header = bytearray(header_of(device))
    header[lost : lost + METADATA_BYTES] = bytes(METADATA_BYTES)
    assert await luks.unlock(bytes(header), KEY) == volume_key


async def test_header_is_never_replaced(device: Path) -> None:
    await format_device(device)
    before = hashlib.sha256(device.read_bytes()).digest()  # pytest would take minutes for a diff
    await format_device(device, OTHER_KEY)
    assert hashlib.sha256(device.read_bytes()).digest() == before


@pytest.mark.parametrize("interrupted", [0, 1])
@pytest.mark.parametrize(
    "durable", [slice(0, 512), slice(512, None), slice(0, 40_000), slice(METADATA_BYTES, 17_000)]
)
async def test_interrupted_format_is_completed(
    device: Path, monkeypatch: pytest.MonkeyPatch, interrupted: int, durable: slice
) -> None:
    write, calls = direct_io.write, iter(range(2))

    def lose_power(path: str, offset_bytes: int, content: bytes) -> None:
        if next(calls) < interrupted:
            return write(path, offset_bytes, content)
        with open(path, "r+b") as file:
            file.seek(durable.start)
            file.write(content[durable])
        raise DeviceError("power failure")

    with monkeypatch.context() as patch:
        patch.setattr(direct_io, "write", lose_power)
        with pytest.raises(DeviceError, match="power failure"):
            await format_device(device)
    assert interrupted or not header_of(device).startswith(b"LUKS")
    await format_device(device)
    volume_key = await luks.unlock(header_of(device), KEY)
    has_zeros = device.read_bytes().startswith(luks.encrypted_zeros(volume_key, MIB), HEADER_BYTES)
    assert has_zeros


@pytest.mark.parametrize("sector_bytes", [512, 4096])
async def test_cryptsetup_decrypts_the_first_mib_to_zeros(
    device: Path, cryptsetup: str, sector_bytes: int
) -> None:
    """cryptsetup decrypts only with a detached header, so it gets one with the same volume key."""
    require_root("create cryptsetup's lock directory")
    volume_key = await format_device(device, sector_bytes=sector_bytes)
    (device.parent / "key").write_bytes(bytes.fromhex(volume_key.digits))
    (device.parent / "data").write_bytes(device.read_bytes()[HEADER_BYTES:])
    for words in (
        "open --test-passphrase device",
        "luksFormat --header=header --offset=0 --volume-key-file=key --key-size=512"
        f" --sector-size={sector_bytes} --pbkdf=pbkdf2 --pbkdf-force-iterations=1000 data",
        "reencrypt --decrypt --force-offline-reencrypt --header=header data",
    ):
        argv = (cryptsetup, "--batch-mode", *words.split())
        subprocess.run(argv, input=f"{KEY}\n", text=True, check=True, cwd=device.parent)
    assert (device.parent / "data").read_bytes()[:MIB] == bytes(MIB)


def edited(header: bytes, old: bytes, new: bytes) -> bytes:
    """Changes both copies of the JSON metadata, and corrects their checksums."""
    copies = []
    for at in (0, METADATA_BYTES):
        assert old in header[at : at + METADATA_BYTES]
        copy = header[at : at + METADATA_BYTES].replace(old, new)
        copy = bytearray(copy.ljust(METADATA_BYTES, b"\0")[:METADATA_BYTES])
        copy[448:512] = bytes(64)
        copy[448:480] = hashlib.sha256(copy).digest()
        copies.append(bytes(copy))
    return b"".join(copies) + header[2 * METADATA_BYTES :]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (b'"aes-xts-plain64","sector_size"', b'"aes-cbc-plain64","sector_size"'),
        (b'"aes-xts-plain64","key_size"', b'"cipher_null-ecb","key_size"'),
        (b'"offset":"1048576"', b'"offset":"2097152"'),
    ],
)
async def test_other_parameters_are_refused(device: Path, old: bytes, new: bytes) -> None:
    header = await luks.new_header(KEY, 512)
    await luks.unlock(edited(header, old, old), KEY)
    with pytest.raises((DamagedError, DeviceError), match="unsupported parameters"):
        await luks.unlock(edited(header, old, new), KEY)


async def test_cryptsetup_stays_within_the_sandbox(
    device: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """vastskyd.service allows no AF_ALG socket and no file in /run/cryptsetup, and denies these
    calls with EPERM."""
    strace, trace, run = (
        require_program("strace", "strace"),
        device.with_name("trace"),
        subprocesses.run,
    )
    denied = "setpriority,sched_setaffinity,add_key,keyctl,semget"

    async def traced(argv: Sequence[str], *arguments: Any, **options: Any) -> subprocesses.Outcome:
        prefix = (strace, "-fA", "-s200", f"-o{trace}", f"--inject={denied}:error=EPERM")
        return await run((*prefix, *argv), *arguments, **options)

    monkeypatch.setattr(subprocesses, "run", traced)
    await format_device(device)
    calls = trace.read_text()
    assert "luksFormat" in calls
    assert not re.search(rf"AF_ALG|/run/cryptsetup|execve.*{KEY[-64:]}", calls)


@pytest.mark.parametrize(
    ("sector_bytes", "discards", "options"),
    [(512, False, ""), (4096, True, " 2 allow_discards sector_size:4096")],
)
def test_table(sector_bytes: int, discards: bool, options: str) -> None:
    key = luks.VolumeKey("ab" * 64, sector_bytes)
    table = crypt_table("253:4", CryptTable("", 8 * MIB, "", discards=discards), key)
    assert table[0].parameters == f"aes-xts-plain64 {key.digits} 0 253:4 2048{options}"
    assert (table[0].length_sectors, read_key(table)) == (16384, key)


@pytest.fixture
def host_secrets():
    """systemd-creds refuses a secret on tmpfs, which Debian 13 uses for /tmp."""
    require_program("systemd-creds", "systemd")
    require_root("use a credential secret")
    if not Path("/etc/machine-id").read_text().strip():
        pytest.skip("needs a machine ID: systemd-machine-id-setup")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        yield Path(directory)


async def test_stored_keys_are_encrypted_and_bound_to_the_host(tmp_path, host_secrets) -> None:
    directory, key_id = tmp_path / "keys", id_of_key(KEY)

    def on_host(name: str) -> KeyFiles:
        launcher = ("env", f"SYSTEMD_CREDENTIAL_SECRET={host_secrets / name}")
        return KeyFiles(directory, private_files.write, launcher)

    await on_host("first").store(KEY)
    assert (directory / key_id).stat().st_mode & 0o777 == 0o600
    assert KEY[-64:] not in (directory / key_id).read_text()
    restarted = on_host("first")
    assert restarted.ids() == (key_id,)
    await restarted.decrypt_all()
    assert await restarted.key(key_id) == KEY
    with pytest.raises(DeniedError, match="is not loaded"):
        await restarted.key(id_of_key(OTHER_KEY))

    copied = on_host("second")
    with pytest.raises(DeniedError, match="cannot be decrypted"):
        await copied.key(key_id)
    assert copied.ids() == ()
    await copied.store(KEY)
    assert copied.ids() == (key_id,)


async def test_stored_keys_are_bound_to_no_pcr(tmp_path: Path) -> None:
    await KeyFiles(tmp_path, private_files.write, ("echo",)).store(KEY)
    assert "--tpm2-pcrs=" in (tmp_path / id_of_key(KEY)).read_text().split()
