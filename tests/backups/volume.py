"""Models a thin volume with snapshots as sparse files, and runs restic for the tests."""

import base64
import hashlib
import json
import os
import random
import shutil
import subprocess
from pathlib import Path

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.poly1305 import Poly1305

from vastskyd.backups.target import Target
from vastskyd.backups.values import Source, VolumeInfo
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.units import KIB, MIB

PASSWORD = "correct horse, battery staple"
VOLUME_ID = "0123456789abcdef01234567"
BLOCK_BYTES = 256 * KIB
START_S = 1_800_000_000


class Volume:
    def __init__(self, directory: Path, size_bytes=18 * MIB, volume_id=VOLUME_ID):
        self.directory, self.size_bytes, self.id = directory, size_bytes, volume_id
        self.name = "data"
        self.blocks: dict[int, bytes] = {}
        self.snapshots: dict[str, tuple[int, dict[int, bytes]]] = {}
        self.base = ""
        self.random = random.Random(1)
        self.folder = directory / "target"
        self.use(BackupAccess(url=str(self.folder), password=PASSWORD))

    def use(self, access, **options):
        self.access = access
        if "cache_dir" in options:  # as systemd does
            options["cache_dir"].mkdir(exist_ok=True)
        self.target = Target(access, confined=True, **options)

    def with_repositories(self, empty: Path):
        """Copies an empty repository, which is much faster than creating one."""
        for name in ("catalog", self.id):
            if not (self.folder / name).exists():
                shutil.copytree(empty, self.folder / name)
        return self

    @property
    def repository(self) -> Path:
        return self.folder / self.id

    def write(self, *blocks: int):
        for block in blocks:
            self.blocks[block] = self.random.randbytes(BLOCK_BYTES)

    def fill(self):
        self.write(*range(self.size_bytes // BLOCK_BYTES))

    def roll_back(self, content: str):
        self.size_bytes, blocks = self.snapshots[content]
        self.blocks = dict(blocks)

    def image(self, content: str) -> bytes:
        size_bytes, blocks = self.snapshots[content]
        zeros = bytes(BLOCK_BYTES)
        return b"".join(blocks.get(each, zeros) for each in range(size_bytes // BLOCK_BYTES))

    def snapshot(self, **changes) -> Source:
        number = len(self.snapshots) + 1
        content = f"{self.id}.{number}"
        self.snapshots[content] = (self.size_bytes, dict(self.blocks))
        path = self.directory / f"{self.id}.img"
        with path.open("wb") as file:
            file.truncate(self.size_bytes)
            for block, data in self.blocks.items():
                os.pwrite(file.fileno(), data, block * BLOCK_BYTES)
        base = self.snapshots[self.base][1] if self.base else {}
        changed = [
            each for each in {*base, *self.blocks} if base.get(each) != self.blocks.get(each)
        ]
        members = {
            "device": str(path),
            "volume": VolumeInfo(
                id=self.id, name=self.name, size_bytes=self.size_bytes, settings={"copies": "2"}
            ),
            "label": f"b{number}",
            "content": content,
            "made_s": START_S + 3600 * number,
            "mapped": [(each * BLOCK_BYTES, BLOCK_BYTES) for each in sorted(self.blocks)],
            "changed": [(each * BLOCK_BYTES, BLOCK_BYTES) for each in sorted(changed)],
            "base_content": self.base,
            "scheduled": True,
        }
        return Source(**members | changes)

    def back_up(self, progress=None, **changes):
        backup = self.target.back_up(self.snapshot(**changes), progress)
        self.base = backup.content
        return backup

    def restored(self, backup) -> bytes:
        with open(os.memfd_create("restored"), "r+b") as file:
            file.truncate(backup.size_bytes)
            self.target.restore_to(backup, file.fileno())
            return os.pread(file.fileno(), backup.size_bytes, 0)

    def read_in_order(self, backup) -> bytes:
        image = bytearray(backup.size_bytes)
        end = 0

        def write(offset, content):
            nonlocal end
            assert offset >= end
            end = offset + len(content)
            image[offset:end] = content

        self.target.restore(backup, write)
        return bytes(image)

    def check(self, *expected):
        """Asserts that exactly these backups are listed, and that each equals its snapshot."""
        assert self.target.backups(self.id) == list(expected)
        for backup in expected:
            assert digest(self.restored(backup)) == digest(self.image(backup.content)), backup.name

    def locks(self) -> list[Path]:
        """A file that restic is still writing, or was killed while writing, is not a lock."""
        return [each for each in self.folder.glob("*/locks/*") if "-tmp-" not in each.name]

    def add_lock(self, lock: dict):
        key = json.loads(restic(self.repository, "cat", "masterkey", "--no-lock"))
        secret = b"".join(map(base64.b64decode, (key["encrypt"], key["mac"]["k"], key["mac"]["r"])))
        sealed = seal(secret, os.urandom(16), json.dumps(lock).encode())
        (self.repository / "locks" / digest(sealed)).write_bytes(sealed)

    def packs(self) -> list[Path]:
        """Returns the pack files, the largest first."""
        return sorted(self.repository.glob("data/*/*"), key=lambda each: -each.stat().st_size)


def digest(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


def restic(repository: Path, *arguments, env=None, cwd=None) -> bytes:
    environment = {"PATH": (env or os.environ)["PATH"], "RESTIC_PASSWORD": PASSWORD}
    command = ["restic", "--no-cache", "--repo", repository, *arguments]
    done = subprocess.run(command, env=environment, cwd=cwd, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


def children(pid: int | None = None) -> dict[int, list[str]]:
    """Returns the command lines of a process's children."""
    found = {}
    for path in Path(f"/proc/{pid or os.getpid()}/task").glob("*/children"):
        try:
            for child in path.read_text().split():
                found[int(child)] = Path(f"/proc/{child}/cmdline").read_text().split("\0")
        except OSError:
            continue
    return found


def crypt(secret: bytes, nonce: bytes, data: bytes) -> bytes:
    return Cipher(algorithms.AES(secret[:32]), modes.CTR(nonce)).encryptor().update(data)


def seal(secret: bytes, nonce: bytes, data: bytes) -> bytes:
    """Encrypts as in "Keys, Encryption and MAC" of restic's design document."""
    encrypted = crypt(secret, nonce, data)
    mask = Cipher(algorithms.AES(secret[32:48]), modes.ECB()).encryptor().update(nonce)
    return nonce + encrypted + Poly1305.generate_tag(secret[48:] + mask, encrypted)


def cheapen_key(repository: Path) -> None:
    """Encrypts the master key again with minimal scrypt parameters, which saves half a second in
    each command."""
    (path,) = (repository / "keys").iterdir()
    key = json.loads(path.read_text())
    sealed = base64.b64decode(key["data"])
    nonce = sealed[:16]

    def derive() -> bytes:
        salt, cost = base64.b64decode(key["salt"]), {"n": key["N"], "r": key["r"], "p": key["p"]}
        return hashlib.scrypt(PASSWORD.encode(), salt=salt, maxmem=2**30, dklen=64, **cost)

    master = crypt(derive(), nonce, sealed[16:-16])
    key.update(N=2, r=1, p=1)
    key["data"] = base64.b64encode(seal(derive(), nonce, master)).decode()
    encoded = json.dumps(key).encode()
    path.unlink()
    path.with_name(digest(encoded)).write_bytes(encoded)
