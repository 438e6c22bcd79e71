"""A guest that was booted, warmed and saved once; every lab's guests are copies of it."""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import Any

from .emulator import Emulator, Machine, choose_accel, command_line, ensure_emulator
from .guest import Guest
from .host import LabError, build_once, cache_dir, digest, require_host, run_host, say
from .image import ROOT_MIB, Image, ensure_image
from .kernels import DEFAULT_KERNEL, STABLE, UML
from .lines import Monitor
from .network import Segments
from .preflight import check_machine
from .progress import Deadline
from .uml.guest import UmlGuest

DEFAULT_MEMORY_MIB = 384

MODULES = (
    "nbd dm-mod dm-multipath dm-round-robin dm-queue-length dm-mirror dm-thin-pool raid1 tls loop "
    "iscsi_tcp target_core_mod iscsi_target_mod target_core_iblock configfs nvme_tcp nvmet_tcp "
    "nfsd ipvlan veth"
)

# QEMU's translated code is not saved, so running programs here would only fill the page cache.
WARM = f"""
set -e
systemctl is-system-running --wait || true
modprobe -a {MODULES}
mountpoint -q /sys/kernel/config || mount -t configfs configfs /sys/kernel/config
udevadm settle
sync
"""


@dataclass(frozen=True)
class Template:
    """A saved guest. Of one on User Mode Linux, only the disk is saved."""

    key: str
    image: Image
    emulator: Emulator
    accel: str
    memory_mib: int
    folder: Path
    packages: tuple[str, ...] = ()

    @property
    def state(self) -> Path:
        return self.folder / "state"

    def guest(self, name: str, number: int, root_disk: Path, segments: Segments) -> Guest:
        """Returns a stopped guest, whose folder is that of its root disk."""
        nics = segments.nics(number)
        machine = Machine(
            root_disk.parent, self.image, root_disk, self.memory_mib, nics, self.accel
        )
        kind = UmlGuest if self.accel == UML else Guest
        return kind(name, number, machine, self.emulator, segments)

    def start_copy(self, guest: Guest) -> None:
        """Starts a guest in the template's state, with its disks, and connects to its agent."""
        guest.start(incoming=True)
        if self.accel == UML:
            guest.connect_agent()
            guest.run(WARM, timeout_s=300)
            return
        restore(guest.monitor, self.state)
        for disk in guest.disks:
            guest.insert_disk(disk)
        guest.monitor.execute("cont")
        guest.connect_agent(60)

    def start_services(self, guest: Guest) -> None:
        """Completes the start of a copy that has its identity."""
        if self.packages or self.accel == UML:
            guest.run("systemctl start multi-user.target", timeout_s=300)


def wait_migration(monitor: Monitor, what: str, timeout_s: float = 60) -> None:
    """Wait until a save or a restore is complete."""
    deadline = Deadline(timeout_s)
    while True:
        info: dict[str, Any] = monitor.execute("query-migrate")
        status = info.get("status")
        if status == "completed":
            return
        if status in ("failed", "cancelled"):
            raise LabError(f"{what}: {status}: {info.get('error-desc', '')}")
        if deadline.expired:
            raise LabError(f"{what}: {status} after {timeout_s:.0f} s")
        time.sleep(0.01)


def save(monitor: Monitor, state: Path) -> None:
    """Stop the guest and write its memory and device state.

    Copies load the memory instead of mapping the file: anonymous memory gets huge pages, which
    makes emulation faster.
    """
    monitor.execute("stop")
    monitor.execute("migrate-set-parameters", max_bandwidth=1 << 40)
    monitor.execute("migrate", uri=f"file:{state}")
    wait_migration(monitor, "saving the template")


def restore(monitor: Monitor, state: Path) -> None:
    """Load a saved guest; the guest stays stopped."""
    monitor.execute("migrate-incoming", uri=f"file:{state}")
    wait_migration(monitor, "restoring the template")


def make_overlay(
    emulator: Emulator, backing: Path, kind: str, overlay: Path, mib: int = ROOT_MIB
) -> None:
    """An empty overlay over a disk that may not have got its final name yet."""
    make = [*emulator.image_tool, "create", "-q", "-f", "qcow2", "-u", "-F", kind]
    run_host([*make, "-b", backing, overlay, f"{mib}M"], env=emulator.environment)


@contextmanager
def saved_guest(work: Path, base: Template, restored: bool) -> Iterator[Guest]:
    """Boot or restore a guest on `disk.qcow2` of a cache entry, and save it there afterwards."""
    segments = Segments(f"vastsky-lab-{work.stem}")
    segments.down()
    segments.up(1)
    guest = base.guest("template", 0, work / "disk.qcow2", segments)
    try:
        if restored:
            base.start_copy(guest)
        else:
            guest.start(incoming=False)
            guest.connect_agent()
        guest.set_clock(time.time())
        yield guest
        if base.accel == UML:
            guest.shutdown()
        else:
            save(guest.monitor, work / "state")
    except LabError as error:
        raise LabError(f"{error}\n{guest.last_words()}") from error
    finally:
        guest.kill()
        segments.down()
    final = work.with_suffix("")
    make_overlay(base.emulator, final / "disk.qcow2", "qcow2", work / "overlay.qcow2")


def build(work: Path, template: Template) -> None:
    """Boot, warm and save one guest."""
    make_overlay(template.emulator, template.image.golden, "raw", work / "disk.qcow2")
    with saved_guest(work, template, restored=False) as guest:
        guest.run(WARM, timeout_s=300)


def ensure_template(
    memory_mib: int = DEFAULT_MEMORY_MIB, more: Sequence[str] = (), kernel: str = DEFAULT_KERNEL
) -> Template:
    """Returns the template with this memory, kernel and additional packages, built if necessary."""
    check_machine()
    require_host()
    if kernel == UML and not uml_is_usable():
        kernel = STABLE
    return _ensure_template(memory_mib, more, kernel)


def _ensure_template(memory_mib: int, more: Sequence[str], kernel: str) -> Template:
    with ThreadPoolExecutor() as pool:
        unpacking = pool.submit(ensure_emulator)
        image, emulator = ensure_image(more, kernel), unpacking.result()
    accel = UML if kernel == UML else choose_accel(emulator, image)
    key = template_key(emulator, image, accel, memory_mib)
    template = Template(key, image, emulator, accel, memory_mib, cache_dir() / f"template-{key}")
    text = "booting the template guest (about 25 s, once)"
    build_once("template", key, text, lambda work: build(work, template))
    return template


@cache
def uml_is_usable() -> bool:
    """Returns whether User Mode Linux builds and boots on this machine, and reports why not."""
    try:
        _ensure_template(DEFAULT_MEMORY_MIB, (), UML)
    except LabError as error:
        say(f"User Mode Linux is not available, so all guests run on QEMU: {error}")
        return False
    return True


def template_key(emulator: Emulator, image: Image, accel: str, memory_mib: int) -> str:
    """What a template depends on: image, emulator, its command line, what warms it."""
    probe = Machine(
        folder=Path("/f"),
        image=image,
        root_disk=Path("/r"),
        memory_mib=memory_mib,
        nics=Segments("n").nics(0),
        accel=accel,
    )
    line = " ".join(command_line(replace(emulator, prefix=()), probe))
    return digest(image.key, emulator.version, line, WARM)


def copy_of(template: Template, folder: Path) -> Path:
    """A fresh overlay on the template's disk, in a guest's folder."""
    disk = folder / "root.qcow2"
    shutil.copyfile(template.folder / "overlay.qcow2", disk)
    return disk
