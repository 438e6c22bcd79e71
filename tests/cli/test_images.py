"""Tests `volume import` and `export` with images, with files in place of the volumes' devices."""

import fcntl
import json
import os
import random
import select
import struct
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import SNAPSHOTS, VOLUMES, FakeCluster
from tests.requirements import require_program
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import KIB, MIB, TIB
from vastskyd.stream import images

SIZE = 5 * MIB + 512
DISK = b"\1" * 4 * KIB + bytes(3 * MIB - 4 * KIB) + b"\2" * 64 * KIB
DISK = DISK.ljust(SIZE - 512, b"\0") + b"\3" * 512
MONDAY = replace(SNAPSHOTS[0], name="monday", size_bytes=SIZE, device="")
DATA = replace(VOLUMES[0], size_bytes=SIZE, sector_bytes=512, snapshots=(MONDAY,))
MARK = requests.SetLabels(volume=DATA.id, add=(INCOMPLETE_IMPORT,), remove=())
UNMARK = requests.SetLabels(volume=DATA.id, add=(), remove=(INCOMPLETE_IMPORT,))


@pytest.fixture(autouse=True)
def devices(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cluster: FakeCluster) -> Path:
    """Changes to a directory with the image `disk`, and returns the directory of the devices."""
    require_program("qemu-img", "qemu-utils")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(images, "STEP_MIN_BYTES", 2 * MIB)
    (devices := tmp_path / "dev").mkdir()
    for module in ("exporter", "importer"):
        target = f"vastskyd.cli.commands.volume.{module}.volume_device"
        monkeypatch.setattr(target, lambda name: devices / name)
    cluster.volumes = (DATA,)
    cluster.ranges = (views.ChangedRange(offset_bytes=0, length_bytes=6 * MIB),)
    (devices / "data").write_bytes(b"\7" * SIZE)
    (devices / "data@monday").write_bytes(DISK)
    Path("disk").write_bytes(DISK)
    return devices


def qemu_img(arguments: str) -> None:
    subprocess.run(["qemu-img", *arguments.split()], check=True, capture_output=True)


def changes(cluster: FakeCluster) -> list[requests.ChangeRequest]:
    return [each for each in cluster.wanted if isinstance(each, requests.ChangeRequest)]


def said(text: str) -> str:
    return " ".join(text.split())


@pytest.mark.default_cases("qcow2")
@pytest.mark.parametrize("format_", ["raw", "qcow2", "vmdk"])
def test_image_goes_out_and_in_unchanged(
    run: Run, cluster: FakeCluster, devices: Path, format_: str
) -> None:
    name = 'json:{"a": 1},b'
    done = run("volume", "export", "data@monday", name, "--format", format_, "--json")
    assert json.loads(done.stdout)["size_bytes"] == SIZE, done.output
    assert Path(name).stat().st_blocks * 512 < MIB
    assert format_ != "vmdk" or f'SPARSE "{name}"'.encode() in Path(name).read_bytes()
    os.link(name, "link")
    qemu_img(f"compare -f raw -F {format_} disk link")

    os.rename(name, "-nbd:x")
    given = ["--format", "raw"] * (format_ == "raw")
    done = run("volume", "import", "--yes", "--json", *given, "--", "data", "-nbd:x")
    assert json.loads(done.stdout)["name"] == "data", done.output
    assert (devices / "data").read_bytes() == DISK
    assert changes(cluster)[-2:] == [MARK, UNMARK]


@pytest.mark.default_cases("vmdk -o subformat=streamOptimized")
@pytest.mark.parametrize(
    "options", ["vmdk -o subformat=streamOptimized", "qcow2 -c", "qcow2 -o compat=0.10"]
)
def test_missing_volume_is_created_with_the_size_of_the_image(
    run: Run, cluster: FakeCluster, devices: Path, options: str
) -> None:
    def create(request: object) -> None:
        if isinstance(request, requests.CreateVolume):
            cluster.volumes = (replace(DATA, labels=request.labels),)
            os.truncate(devices / "data", 0)
            os.truncate(devices / "data", request.size_bytes)

    cluster.volumes, cluster.refuse = (), create
    qemu_img(f"convert -f raw -O {options} disk image")
    done = run("volume", "import", "data", "image", "--thin")
    assert done.stdout == "imported image into volume data\n", done.output
    assert changes(cluster)[0] == requests.CreateVolume(
        name="data", size_bytes=SIZE, copies=0, thin=True, for_guest=True, labels=MARK.add
    )
    assert (devices / "data").read_bytes() == DISK
    assert (devices / "data").stat().st_blocks * 512 < 2 * MIB


def patched(format_: str, change: Callable[[bytes], bytes]) -> Callable[[], object]:
    def make() -> None:
        qemu_img(f"convert -f raw -O {format_} disk image")
        Path("image").write_bytes(change(Path("image").read_bytes()))

    return make


def created(arguments: str) -> Callable[[], None]:
    return lambda: qemu_img(f"create {arguments}")


def without_capacity(image: bytes) -> bytes:
    """qemu-img then opens the extents of the embedded descriptor."""
    changed = image.replace(b"monolithicSparse", b"twoGbMaxExtentSparse")
    return changed[:12] + bytes(8) + changed[20:]


def second_extent() -> None:
    qemu_img("create -f vmdk -o subformat=twoGbMaxExtentSparse split 3G")
    os.rename("split-s001", "image")


def vmdk_with_parent() -> None:
    qemu_img("create -f vmdk base 1M")
    qemu_img("create -f vmdk -b base -F vmdk image")


REFUSED = {
    "backing": (created("-f qcow2 -b disk -F raw image"), "has a backing file"),
    "data-file": (created("-f qcow2 -o data_file=other image 1M"), "has an external data file"),
    "luks": (patched("qcow2", lambda b: b[:32] + struct.pack(">I", 2) + b[36:]), "is encrypted"),
    "parent": (vmdk_with_parent, "has a backing file"),
    "flat": (created("-f vmdk -o subformat=monolithicFlat image 1M"), "in one file"),
    "extent": (second_extent, "in one file"),
    "no-capacity": (patched("vmdk", without_capacity), "in one file"),
    "key-safe": (patched("vmdk", lambda b: b.replace(b"ddb.adapter", b"encryption.")), "encrypted"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_image_that_is_not_self_contained_never_reaches_qemu_img(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    make, why = REFUSED[case]
    make()
    monkeypatch.setenv("PATH", "")
    done = run("volume", "import", "new", "image")
    assert (done.exit_code, why in said(done.stderr)) == (2, True), done.output
    assert not changes(cluster)


@pytest.mark.default_cases("qcow2")
@pytest.mark.parametrize("format_", ["qcow2", "vmdk", "vmdk -o subformat=streamOptimized"])
def test_truncated_image_is_refused(run: Run, cluster: FakeCluster, format_: str) -> None:
    Path("disk").write_bytes(os.urandom(SIZE))
    patched(format_, lambda image: image[: 2 * MIB])()
    done = run("volume", "import", "data", "image", "--yes")
    assert "qemu-img check failed" in done.stderr, done.output
    assert not changes(cluster)


@pytest.mark.default_cases("qcow2", "qcow2 -c", "vmdk")
@pytest.mark.parametrize(
    "options",
    [
        "qcow2", "qcow2 -c", "qcow2 -c -o compression_type=zstd", "qcow2 -o compat=0.10",
        "qcow2 -o extended_l2=on", "qcow2 -o cluster_size=2M", "qcow2 -o preallocation=metadata",
        "vmdk", "vmdk -o zeroed_grain=on", "vmdk -o subformat=streamOptimized",
    ],
)  # fmt: skip
def test_image_that_ends_within_a_cluster_is_refused_unless_it_has_all_data(
    run: Run, devices: Path, options: str
) -> None:
    disk = DISK[:MIB] + bytes(random.Random(1).choices(range(1, 17), k=100 * KIB))
    Path("disk").write_bytes(disk)
    qemu_img(f"convert -f raw -O {options} disk image")
    whole = Path("image").read_bytes()
    end = len(whole.rstrip(b"\0"))
    for length in (len(whole), end - 20, end - 5000):
        os.truncate("image", length)
        done = run("volume", "import", "data", "image", "--yes")
        assert done.exit_code == (length < end), (length, done.output)
        assert done.exit_code or (devices / "data").read_bytes().startswith(disk)


@pytest.mark.parametrize("format_", ["qcow2", "vmdk"])
def test_empty_image_is_not_taken_for_truncated(run: Run, format_: str) -> None:
    qemu_img(f"create -f {format_} image 4M")
    assert run("volume", "import", "data", "image", "--yes").exit_code == 0


CONTAINERS = {
    **{
        each: f"qemu-img convert -f raw -O {each} disk image"
        for each in ("qcow2", "qcow", "vmdk", "vhdx", "vpc", "vdi", "qed", "parallels")
    },
    **{each: f"{each} < disk > image" for each in ("gzip", "xz")},
    "tar": "tar cf image disk",
    "zip": f"{sys.executable} -m zipfile -c image disk",
    "html": "echo '<!DOCTYPE html>Not Found' > image",
    "stream": "echo vastsky volume stream 1 > image",
}


@pytest.mark.default_cases("qcow2", "gzip")
@pytest.mark.parametrize("case", CONTAINERS)
def test_container_is_not_imported_as_raw(run: Run, cluster: FakeCluster, case: str) -> None:
    subprocess.run(["sh", "-c", CONTAINERS[case]], check=True)
    done = run("volume", "import", "data", "image", "--format", "raw", "--yes")
    assert (done.exit_code, "image looks like" in said(done.stderr)) == (2, True), done.output
    assert "--force" in done.stderr
    assert not changes(cluster)


HEADERS = {
    "gpt": struct.pack("<512x8s24xQ", b"EFI PART", SIZE // 512 - 1),
    "dos": struct.pack("<450xB3xII48xH", 0x83, 2048, SIZE // 512 - 2048, 0xAA55),
    "ntfs": struct.pack("<3x8sH27xQ", b"NTFS    ", 512, SIZE // 512 - 1),
    "xfs": struct.pack(">4sIQ", b"XFSB", 4096, SIZE // 4096),
}


@pytest.mark.default_cases("ext4")
@pytest.mark.parametrize("kind", ["ext4", *HEADERS])
def test_disk_that_is_shorter_than_its_contents_needs_force(run: Run, kind: str) -> None:
    if kind in HEADERS:
        Path("disk").write_bytes(HEADERS[kind].ljust(SIZE, b"\0"))
    else:
        subprocess.run([require_program("mkfs.ext4", "e2fsprogs"), "-qF", "disk"], check=True)
    assert not run("volume", "import", "data", "disk", "--format", "raw", "--yes").stderr
    os.truncate("disk", 4 * MIB)
    qemu_img("convert -f raw -O qcow2 disk image")
    for source in (["disk", "--format", "raw"], ["image"]):
        done = run("volume", "import", "data", *source, "--yes")
        assert (done.exit_code, "shorter than its" in said(done.stderr)) == (2, True), done.output
    forced = run("volume", "import", "data", "image", "--yes", "--force", "--json")
    assert "shorter than its" in json.loads(forced.stdout)["warnings"][0]
    assert "--yes" in run("volume", "import", "data", "image", "--force").stderr


def test_new_volume_that_cannot_be_attached_is_named(run: Run, cluster: FakeCluster) -> None:
    def refuse(request: object) -> None:
        if isinstance(request, requests.AttachVolume):
            raise ConflictError("no quorum")

    cluster.refuse = refuse
    done = run("volume", "import", "new", "disk", "--format", "raw")
    assert (done.exit_code, "new was created, and remains" in said(done.stderr)) == (4, True)


def test_partition_table_for_other_sectors_gets_a_warning(run: Run) -> None:
    Path("disk").write_bytes(bytes(4096) + b"EFI PART")
    done = run("volume", "import", "data", "disk", "--format", "raw", "--yes", "--json")
    assert "had 4096-byte sectors" in json.loads(done.stdout)["warnings"][0]


def test_format_is_not_guessed(run: Run, devices: Path) -> None:
    assert "add --format raw" in said(run("volume", "import", "data", "disk").stderr)
    qemu_img("create -f qcow2 -b disk -F raw guest.raw")
    assert "specify --format" in run("volume", "import", "data", "guest.raw").stderr
    forced = run("volume", "import", "data", "guest.raw", "--format", "raw", "-y", "--force")
    assert forced.exit_code == 0
    assert (devices / "data").read_bytes().rstrip(b"\0") == Path("guest.raw").read_bytes().rstrip(
        b"\0"
    )
    done = run("volume", "export", "data@monday", "old.img")
    assert "will be a stream" in said(done.stderr)
    assert Path("old.img").read_bytes().startswith(b"vastsky volume stream")


def fake_qemu_img(monkeypatch: pytest.MonkeyPatch, on_convert: str) -> None:
    real, fake = require_program("qemu-img", "qemu-utils"), Path("bin/qemu-img").absolute()
    fake.parent.mkdir()
    fake.write_text(f'#!/bin/sh\n[ $1 = convert ] && {{ {on_convert}; }}\nexec {real} "$@"\n')
    fake.chmod(0o755)
    monkeypatch.setenv("PATH", f"{fake.parent}:{os.environ['PATH']}")


def test_warning_does_not_fail_a_copy(
    run: Run, devices: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_qemu_img(monkeypatch, "echo qemu-img: warning: no OFD locks >&2")
    done = run("volume", "import", "data", "disk", "--format", "raw", "--yes")
    assert done.exit_code == 0, done.output


@pytest.mark.default_cases("memory", "reworded")
@pytest.mark.parametrize(
    ("script", "why"),
    [
        ("ulimit -d >&2; exit 1", f"convert failed: {images.MEMORY_MAX_BYTES // KIB}"),
        ("exec tail -f /dev/null", "convert took more than 3 s"),
        ("echo Failed to flush the cache >&2; exit 0", "convert failed: Failed to flush"),
        ("echo qemu-img: Cache not written >&2; exit 0", "convert failed: Cache not written"),
    ],
    ids=["memory", "time", "flush", "reworded"],
)
def test_failed_copy_leaves_nothing_that_looks_complete(
    run: Run, cluster: FakeCluster, devices: Path, monkeypatch: pytest.MonkeyPatch, script: str,
    why: str,
) -> None:  # fmt: skip
    fake_qemu_img(monkeypatch, f'case "$*" in *2097152*) {script};; esac')
    monkeypatch.setattr(images, "TIME_MAX_S", 1 if "took" in why else images.TIME_MAX_S)
    done = run("volume", "import", "data", "disk", "--format", "raw", "--yes")
    assert (done.exit_code, "is incomplete" in done.stderr) == (1, True), done.output
    assert why in said(done.stderr)
    assert changes(cluster) == [MARK]
    assert not any((devices / "data").read_bytes()[:MIB])
    assert run("volume", "export", "data@monday", "out", "--format", "qcow2").exit_code == 1
    assert not list(Path().glob("*out*"))


def test_image_that_changes_meanwhile_is_not_accepted(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_qemu_img(monkeypatch, "echo >> disk")
    done = run("volume", "import", "data", "disk", "--format", "raw", "--yes")
    assert "disk was changed during the import" in done.stderr
    assert changes(cluster) == [MARK]


@pytest.mark.parametrize("locked", ["disk", "dev/data"])
def test_disk_of_a_running_guest_is_refused(run: Run, cluster: FakeCluster, locked: str) -> None:
    with open(locked, "rb") as guest:
        lock = struct.pack("hhqqi4x", fcntl.F_RDLCK, os.SEEK_SET, 101, 1, 0)
        fcntl.fcntl(guest, fcntl.F_OFD_SETLK, lock)
        done = run("volume", "import", "data", "disk", "--format", "raw", "--yes")
    assert (done.exit_code, "is in use" in done.stderr) == (4, True), done.output
    assert not changes(cluster)


def test_protected_or_shared_volume_is_not_overwritten(
    run: Run, cluster: FakeCluster, devices: Path
) -> None:
    run("volume", "export", "data@monday", "stream")
    other = views.UserView(node="other", state="attached", message="")
    cases = (
        (replace(DATA, protected=True), "is protected"),
        (replace(DATA, users=(other,)), "other"),
    )
    for view, why in cases:
        cluster.volumes = (view,)
        for source in (["stream", "--no-snapshot"], ["disk", "--format", "raw"]):
            done = run("volume", "import", "data", *source, "--yes")
            assert (done.exit_code, why in said(done.stderr)) == (4, True), done.output
    assert (devices / "data").read_bytes() == b"\7" * SIZE


@pytest.mark.long
def test_qemu_img_dies_with_the_import(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it would go on writing to the volume."""
    os.mkfifo("pipe")
    fake_qemu_img(monkeypatch, "exec 3> pipe; echo >&3; exec tail -f /dev/null")
    program = "from vastskyd.stream.images import _run; _run(['convert'], [])"
    environment = os.environ | {"PYTHONPATH": str(Path(__file__).parents[2])}
    with (
        subprocess.Popen([sys.executable, "-c", program], env=environment) as parent,
        open("pipe", "rb", buffering=0) as pipe,
    ):
        assert pipe.read(1)
        parent.kill()
        assert select.select([pipe], [], [], 30)[0]


def test_export_overwrites_nothing_unasked(run: Run, cluster: FakeCluster) -> None:
    for target, why in (("disk", "use --yes"), ("dev/data", "is a volume"), ("-", "needs a file")):
        done = run("volume", "export", "data", target, "--format", "raw")
        assert (done.exit_code, why in said(done.stderr)) == (2, True), done.output
    assert not changes(cluster)


def test_volume_is_exported_from_a_temporary_snapshot(
    run: Run, cluster: FakeCluster, devices: Path
) -> None:
    """Only the written ranges of its 16 TiB are read."""

    def create(request: object) -> None:
        if isinstance(request, requests.CreateSnapshot):
            snapshot = replace(MONDAY, name=request.name, size_bytes=16 * TIB - MIB)
            cluster.volumes = (replace(DATA, snapshots=(snapshot,)),)
            (devices / "data@monday").rename(devices / f"data@{request.name}")

    cluster.refuse = create
    cluster.ranges = (views.ChangedRange(offset_bytes=0, length_bytes=SIZE),)
    done = run("volume", "export", "data", "out", "--format", "qcow2")
    assert done.stdout == "exported data to out: 15.9 TiB\n", done.output
    qemu_img("compare -f raw -F qcow2 disk out")
    assert [type(each) for each in changes(cluster)] == [
        requests.CreateSnapshot, requests.AttachSnapshot, requests.DetachSnapshot,
        requests.DeleteSnapshot,
    ]  # fmt: skip


STAT = "1 0 8 0 {flushes} 0 {written} 0 0 0 0 0 0 {discarded} 0 0 0"
DISTURBANCES = {
    "flush": ("stat", STAT.format(flushes=9, written=8, discarded=0)),
    "write": ("stat", STAT.format(flushes=1, written=16, discarded=0)),
    "discard": ("stat", STAT.format(flushes=1, written=8, discarded=8)),
    "write in flight": ("inflight", "0 1"),
    "statistics switched": ("queue/iostats", "1"),
    "no statistics": ("inflight", "0 0"),
    "shared": ("inflight", "0 0"),
}


@pytest.mark.parametrize("case", DISTURBANCES)
@pytest.mark.usefixtures("attended")
def test_plain_volume_gets_a_snapshot_only_if_it_may_be_written(
    run: Run, cluster: FakeCluster, devices: Path, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    (sysfs := devices / "0:0").joinpath("queue").mkdir(parents=True)
    idle = STAT.format(flushes=1, written=8, discarded=0)
    unread = idle.replace("1 0 8", "0 0 0", 1)
    for name, text in {"stat": unread, "inflight": "3 0", "queue/iostats": "0"}.items():
        (sysfs / name).write_text(text)
    monkeypatch.setattr("vastskyd.stream.write_watch.DEVICES", devices)
    plain = replace(DATA, thin=False, snapshots=(), space_bytes=0, shared=case == "shared")
    run_step = images._run

    def disturb_last_step(arguments: list[str], used: list[images.Image], size: int = 0) -> str:
        if case != "no statistics":
            (sysfs / "stat").write_text(idle)
        if size == SIZE % images.STEP_MIN_BYTES:
            (sysfs / DISTURBANCES[case][0]).write_text(DISTURBANCES[case][1])
        return run_step(arguments, used, size)

    def create(request: object) -> None:
        if isinstance(request, requests.CreateSnapshot):
            assert not Path("out").exists()
            cluster.volumes = (replace(DATA, snapshots=(replace(MONDAY, name=request.name),)),)
            (devices / "data@monday").rename(devices / f"data@{request.name}")

    monkeypatch.setattr(images, "_run", disturb_last_step)
    cluster.volumes, cluster.refuse = (plain,), create
    done = run("volume", "export", "data", "out", "--format", "raw")
    assert done.exit_code == 0, done.output
    is_idle = case == "flush"
    is_equal = Path("out").read_bytes() == (b"\7" * SIZE if is_idle else DISK)
    assert is_equal  # a diff of the images would take minutes
    assert bool(changes(cluster)) == ("volume compact data" in done.stderr) != is_idle
