"""Keeps a served volume's settings in /run, where its units and the next vastskyd read them."""

import shutil
from collections.abc import Mapping
from contextlib import suppress
from importlib import resources
from pathlib import Path
from typing import NamedTuple

import msgspec

from vastskyd.model.cluster.serving import Serving
from vastskyd.model.errors import DeviceError
from vastskyd.model.protocol import previous_release
from vastskyd.model.protocol.levels import LEVEL, OLDEST
from vastskyd.ports.volume_target import ServedVolume

ROOT = Path("/run/vastsky/served")
_PROBLEM_MAX_CHARACTERS = 600
# Running units have mounted these inodes.
_WRITTEN_IN_PLACE = ("exports", "further-ips")


class Applied(msgspec.Struct, frozen=True):
    """The settings with which a volume's units run."""

    volume: ServedVolume
    complete: bool
    """Whether all units have started or reloaded with them."""


class AddedAddress(NamedTuple):
    """A floating address as the steps have added it."""

    address: str
    link: str
    """The host's interface."""
    source: str
    """The host's own address at that time. Empty for a first address without a local route."""

    @property
    def ip(self) -> str:
        return self.address.partition("/")[0]


def steps_script() -> bytes:
    """Joins the files in steps/. All but the first and the last only define functions."""
    folder = resources.files(__package__).joinpath("steps")
    first, last = "common.bash", "main.bash"
    names = {each.name for each in folder.iterdir() if each.name.endswith(".bash")}
    ordered = (first, *sorted(names - {first, last}), last)
    return b"\n".join(folder.joinpath(name).read_bytes() for name in ordered)


class SettingsDirectory:
    def __init__(self, path: Path) -> None:
        self.path = path

    def applied(self) -> Applied | None:
        try:
            return msgspec.json.decode((self.path / "applied.json").read_bytes(), type=Applied)
        except FileNotFoundError:
            return None

    def save(self, applied: Applied, files: Mapping[str, str]) -> None:
        try:
            self.path.mkdir(0o700, parents=True, exist_ok=True)
            if not self.has("steps"):
                program = resources.files(__package__).joinpath("owners.py")
                self._replace("owners.py", program.read_bytes())
                self._replace("level", str(LEVEL).encode())
                self._replace("steps", steps_script())
            for name, text in files.items():
                if name.startswith("etc/"):
                    self._publish(name, text.encode())
                elif name not in _WRITTEN_IN_PLACE:
                    self._replace(name, text.encode())
                elif not self.has(name) or (self.path / name).read_bytes() != text.encode():
                    (self.path / name).write_bytes(text.encode())
            if applied.volume.serving.mount is not None:
                # Unit files know only the volume's id. A new path gets a new directory.
                self._link("mount", applied.volume.mount_point)
            if applied.volume.may_fail_over:  # for vastsky-withdraw.service
                (self.path / "may-fail-over").touch()
            else:
                (self.path / "may-fail-over").unlink(missing_ok=True)
            self._replace("applied.json", msgspec.json.encode(applied))
        except OSError as error:
            raise DeviceError(f"cannot write to {self.path}: {error.strerror}") from error

    def save_script(self, environment: str) -> None:
        """Writes the steps for a unit that belongs to no volume."""
        try:
            self.path.mkdir(0o700, parents=True, exist_ok=True)
            self._replace("environment", environment.encode())
            self._replace("steps", steps_script())
        except OSError as error:
            raise DeviceError(f"cannot write to {self.path}: {error.strerror}") from error

    def _publish(self, name: str, content: bytes) -> None:
        """Writes a file of smbd's /etc, which it also reads with its users' permissions."""
        (self.path / "etc").mkdir(exist_ok=True)
        (self.path / "etc").chmod(0o755)
        self._link("etc/mtab", "/proc/mounts")
        self._link("etc/resolv.conf", "/run/samba/resolv.conf")  # written by smb_member.py
        self._replace(name, content, 0o644)

    def _link(self, name: str, target: str) -> None:
        with suppress(FileExistsError):
            (self.path / name).symlink_to(target)

    def _replace(self, name: str, content: bytes, mode: int = 0o600) -> None:
        temporary = self.path / f"{name}.new"
        temporary.write_bytes(content)
        temporary.chmod(mode)
        temporary.replace(self.path / name)

    def has(self, marker: str) -> bool:
        """Returns whether a file exists, such as `mounted` or `announced` of the steps."""
        return (self.path / marker).exists()

    def step(self, name: str) -> tuple[str, ...]:
        """Returns the command that runs a step outside its unit."""
        return "/bin/bash", str(self.path / "steps"), name

    def has_outdated_steps(self, wanted: Serving | None = None) -> bool:
        """Returns whether a release before the previous one wrote the steps. They last until the
        volume stops, so they can outlive several upgrades. They must support `wanted`."""
        try:
            return int((self.path / "level").read_bytes()) < OLDEST
        except FileNotFoundError:
            is_older = self.has("steps") and not self.has(previous_release.STEPS_MARKER)
            if wanted is not None and self.has("steps"):
                is_older |= previous_release.cannot_bind(wanted.units)
                is_older |= previous_release.cannot_add(wanted.further_addresses)
            return is_older or previous_release.cannot_create_mount_point(self.has)

    def announced(self, first: str) -> list[AddedAddress]:
        """Returns the floating addresses, of which the caller names the first. There are none while
        they are withdrawn or fenced."""
        link = "" if self.has("fenced") else self._read("announced")
        if not link:
            return []
        return [AddedAddress(first, link, self._read("route-source")), *self.further_addresses()]

    def further_addresses(self) -> list[AddedAddress]:
        """See note_added in steps/network.bash."""
        rows = (self._read(path.name).split() for path in sorted(self.path.glob("added-*")))
        return [AddedAddress(row[0], row[2], row[4]) for row in rows if row]

    def lacks_reload(self, serving: Serving) -> bool:
        """Returns whether the further addresses differ from those of the settings."""
        return {each.address for each in self.further_addresses()} != {*serving.further_addresses}

    def owner_gid(self) -> int | None:
        """Returns the gid that the owner had when the volume was mounted, if the steps know it."""
        return int(text) if (text := self._read("gid")) else None

    def _read(self, name: str) -> str:
        with suppress(FileNotFoundError):
            return (self.path / name).read_text(encoding="utf-8").strip()
        return ""

    def is_filled(self, size_bytes: int) -> bool:
        """Returns whether the file system is known to have had this size when it was mounted."""
        with suppress(FileNotFoundError, ValueError):
            return int((self.path / "size").read_bytes()) == size_bytes
        return False

    def mark_fenced(self) -> None:
        """Keeps the address and the servers from starting until the directory is removed."""
        (self.path / "fenced").touch()

    def mark_started(self, *, started: bool) -> None:
        """Determines whether a reload of the mount also grows it and mounts previous versions."""
        if started:
            (self.path / "started").touch()
        else:
            (self.path / "started").unlink(missing_ok=True)

    def problem(self) -> str:
        """Returns the reason that the last failed step gave."""
        try:
            text = (self.path / "problem").read_text(encoding="utf-8", errors="replace")
        except FileNotFoundError:
            return ""
        return " ".join(text.split())[:_PROBLEM_MAX_CHARACTERS]

    def clear_problem(self) -> None:
        for name in ("problem", "unusable"):
            (self.path / name).unlink(missing_ok=True)

    def remove(self) -> None:
        # First the markers: without applied.json, nothing would remove a leftover `fenced`.
        for name in ("fenced", "applied.json"):
            (self.path / name).unlink(missing_ok=True)
        shutil.rmtree(self.path, ignore_errors=True)
