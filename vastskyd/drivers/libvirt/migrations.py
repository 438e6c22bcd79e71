"""Tells an incoming migration from a start, which libvirt announces with the same `prepare` call.

A migration calls `migrate` just before (qemuMigrationDstPrepareFresh in libvirt's
src/qemu/qemu_migration.c), and leaves a note. But no call follows `migrate` if the migration is
offline or fails early, and a later start that trusted the note would run the guest twice. So a note
expires, an offline migration invalidates it by writing the domain's definition, and QEMU is checked
once it runs.
"""

import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from vastskyd.model.errors import ConflictError

NOTE_LIFE_S: Final = 30.0


class Migrations:
    """The notes of this host, by domain name. `root` is the root directory."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._notes = root / "run/vastsky-libvirt"

    def announce(self, domain: str) -> None:
        self._notes.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._note(domain).write_text(f"{time.monotonic()} {self._definition(domain)}")

    def take(self, domain: str) -> bool:
        """Returns whether the domain is being prepared for a migration. A note counts only once."""
        try:
            written_s, _, definition = self._note(domain).read_text().partition(" ")
            age_s = time.monotonic() - float(written_s)
        except (FileNotFoundError, ValueError):
            age_s, definition = NOTE_LIFE_S, ""
        self.forget(domain)
        if age_s >= NOTE_LIFE_S or definition != self._definition(domain):
            return False
        self._mark(domain).touch()
        return True

    def confirm(self, domain: str) -> None:
        """Raises ConflictError if a start was mistaken for a migration. libvirt then stops QEMU."""
        if not self._mark(domain).exists():
            return
        self.forget(domain)
        with suppress(OSError, ValueError):  # another layout of libvirt must not stop migrations
            pid = int((self._root / f"run/libvirt/qemu/{domain}.pid").read_text())
            if b"-incoming" not in (self._root / f"proc/{pid}/cmdline").read_bytes().split(b"\0"):
                raise ConflictError(
                    f"guest {domain} was started just after a failed migration to this host",
                    hint="make sure that it runs nowhere else, and start it again",
                )

    def forget(self, domain: str) -> None:
        self._note(domain).unlink(missing_ok=True)
        self._mark(domain).unlink(missing_ok=True)

    def _note(self, domain: str) -> Path:
        return self._notes / f"{domain}.new"

    def _mark(self, domain: str) -> Path:
        return self._notes / f"{domain}.use"

    def _definition(self, domain: str) -> str:
        """Identifies the version of the domain's definition, which libvirt replaces by a rename."""
        try:
            status = (self._root / f"etc/libvirt/qemu/{domain}.xml").stat()
        except FileNotFoundError:
            return "none"
        return f"{status.st_ino} {status.st_mtime_ns}"
