"""Tests `vastskyctl volume changes`, `export` and `import` with files in place of devices."""

import os
import struct
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from tests.cli.conftest import Run, runner
from tests.cli.serving_fixtures import service_view
from tests.dbus.fake_cluster import CHANGES, SNAPSHOTS, VOLUMES, FakeCluster
from vastskyd.cli.main import main
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.units import KIB, MIB
from vastskyd.stream.format import StreamReader

SIZE = 4 * MIB
MONDAY, TUESDAY = (
    msgspec.structs.replace(each, name=name, size_bytes=SIZE, device="")
    for each, name in zip(SNAPSHOTS, ("monday", "tuesday"), strict=True)
)
DATA = msgspec.structs.replace(VOLUMES[0], size_bytes=SIZE, snapshots=(MONDAY, TUESDAY))
RESTORED = msgspec.structs.replace(
    DATA, id="v3", name="restored", size_bytes=SIZE + MIB, snapshots=()
)

Device = Callable[[str], Path]


@pytest.fixture
def device(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cluster: FakeCluster) -> Device:
    """Returns a function that maps a volume name to the file that replaces its device."""
    cluster.volumes = (DATA, RESTORED)
    cluster.ranges = (part(0, SIZE),)
    for module in ("exporter", "importer"):
        target = f"vastskyd.cli.commands.volume.{module}.volume_device"
        monkeypatch.setattr(target, lambda name: tmp_path / name)
    (tmp_path / "data@monday").write_bytes(content(1))
    (tmp_path / "data@tuesday").write_bytes(changed(content(1)))
    (tmp_path / "restored").write_bytes(bytes(SIZE + MIB))
    return lambda name: tmp_path / name


def part(offset: int, length: int) -> views.ChangedRange:
    return views.ChangedRange(offset_bytes=offset, length_bytes=length)


def content(mark: int) -> bytes:
    """A volume with data in its first MiB and its third."""
    return bytes([mark]) * MIB + bytes(MIB) + bytes([mark]) * MIB + bytes(MIB)


def changed(before: bytes) -> bytes:
    """256 KiB are new, and 256 KiB have become zeros."""
    return (
        before[: MIB + 256 * KIB]
        + b"\7" * 256 * KIB
        + before[MIB + 512 * KIB : 2 * MIB]
        + (bytes(256 * KIB) + before[2 * MIB + 256 * KIB :])
    )


BETWEEN = (part(MIB + 256 * KIB, 256 * KIB), part(2 * MIB, 256 * KIB))


def test_changes_of_a_volume(run: Run, cluster: FakeCluster) -> None:
    cluster.view = msgspec.structs.replace(cluster.view, node="m1")
    cluster.volumes = (DATA,)
    said = run("volume", "changes", "data@monday", "data@tuesday").stdout
    assert said.splitlines()[:2] == ["OFFSET      BYTES", "0           262144"]
    asked = requests.ListChanges(volume="data", since="monday", snapshot="tuesday", limit=500)
    assert cluster.asked[-1] == asked
    said = run("volume", "changes", "data@monday", "data", "--json").stdout
    assert msgspec.json.decode(said, type=views.ChangeList) == views.ChangeList(changes=CHANGES)
    cluster.ranges = ()
    done = run("volume", "changes", "data@monday", "data")
    assert done.stdout == "OFFSET  BYTES\n"
    assert done.stderr == "no changes between data@monday and data\n"


def test_full_and_incremental_round_trip(run: Run, cluster: FakeCluster, device: Device) -> None:
    done = run("volume", "export", "data@monday", str(device("full")))
    assert done.stdout == f"exported data@monday to {device('full')}: 2.0 MiB\n", done.output
    cluster.ranges = BETWEEN
    done = run(
        "volume", "export", "data@tuesday", str(device("more")), "--since", "monday", "--json"
    )
    copy = msgspec.json.decode(done.stdout, type=views.VolumeCopy)
    assert (copy.snapshot, copy.since_content) == ("tuesday", MONDAY.content)
    assert 256 * KIB < device("more").stat().st_size < 257 * KIB
    assert requests.DetachSnapshot(volume="data", snapshot="tuesday") in cluster.wanted

    device("restored").write_bytes(b"\3" * (SIZE + MIB))
    done = run("volume", "import", "restored", str(device("full")), "--yes")
    assert done.stdout == "imported data@monday into volume restored\n", done.output
    assert device("restored").read_bytes() == content(1) + bytes(MIB)
    made = requests.CreateSnapshot(volume="v3", name="monday", content=MONDAY.content)
    assert made in cluster.wanted

    has_it = msgspec.structs.replace(MONDAY, name="first")
    cluster.volumes = (DATA, msgspec.structs.replace(RESTORED, snapshots=(has_it,)))
    cluster.ranges = ()
    done = run("volume", "import", "restored", str(device("more")), "--json")
    assert msgspec.json.decode(done.stdout, type=views.VolumeCopy) == copy
    assert device("restored").read_bytes() == changed(content(1)) + bytes(MIB)


def test_export_and_import_through_a_pipe(run: Run, device: Device) -> None:
    exported = run("volume", "export", "data@monday", "-")
    assert exported.exit_code == 0
    assert not exported.stderr
    arguments = ["volume", "import", "restored", "-"]
    done = runner().invoke(main, arguments, input=exported.stdout_bytes)
    assert done.exit_code == 0, done.output
    assert device("restored").read_bytes() == content(1) + bytes(MIB)


def test_failed_export_leaves_no_partial_file(
    run: Run, cluster: FakeCluster, device: Device
) -> None:
    device("copy").write_bytes(b"earlier")
    with device("data@monday").open("r+b") as short:
        short.truncate(3 * MIB)
    done = run("volume", "export", "data@monday", str(device("copy")))
    assert done.exit_code == 1
    assert f"unexpected end of {device('data@monday')} at byte 3145728" in done.stderr
    assert device("copy").read_bytes() == b"earlier"
    assert not [name for name in os.listdir(device("copy").parent) if name.endswith(".part")]
    assert requests.DetachSnapshot(volume="data", snapshot="monday") in cluster.wanted


def test_interrupted_import_leaves_the_first_mib_zeroed(run: Run, device: Device) -> None:
    copy = device("copy")
    run("volume", "export", "data@monday", str(copy))
    whole = copy.read_bytes()
    copy.write_bytes(whole[:-100])
    done = run("volume", "import", "restored", str(copy))
    assert done.exit_code == 1
    assert "data@monday into volume restored is incomplete" in done.stderr
    assert "is truncated" in done.stderr
    assert not any(device("restored").read_bytes()[:MIB])
    copy.write_bytes(whole)
    assert run("volume", "import", "restored", str(copy)).exit_code == 0
    assert device("restored").read_bytes() == content(1) + bytes(MIB)


def test_refused_imports(run: Run, cluster: FakeCluster, device: Device) -> None:
    """Nothing is written, and each refusal says what to do."""
    full, more = str(device("full")), str(device("more"))
    run("volume", "export", "data@monday", full)
    run("volume", "export", "data@tuesday", more, "--since", "monday")
    device("restored").write_bytes(b"\3" * (SIZE + MIB))
    small = msgspec.structs.replace(RESTORED, size_bytes=MIB)
    copied = msgspec.structs.replace(RESTORED, snapshots=(MONDAY,))
    away = msgspec.structs.replace(RESTORED, head="h2")
    detached = msgspec.structs.replace(RESTORED, head="")
    served = msgspec.structs.replace(RESTORED, service=service_view(ServiceState.SERVING))
    cases = (
        (served, full, 4, "`vastskyctl volume serve restored --stop`"),
        (RESTORED, full, 2, "use --yes"),
        (RESTORED, more, 4, "import data@monday first"),
        (small, full, 4, "`vastskyctl volume grow restored 4M`"),
        (copied, more, 4, "`vastskyctl snapshot rollback restored@monday`"),
        (copied, full, 4, "`vastskyctl snapshot delete restored@monday`"),
        (away, full, 4, "run the command on h2"),
        (detached, full, 4, "`vastskyctl volume attach restored`"),
        (RESTORED, str(device("data@monday")), 1, "zstd -dc"),
        (RESTORED, str(device("none")), 2, f"cannot read {device('none')}: No such file"),
    )
    for view, file, code, hint in cases:
        cluster.volumes = (DATA, view)
        done = run("volume", "import", "restored", file)
        assert (done.exit_code, hint in " ".join(done.stderr.split())) == (code, True), done.output
    cluster.volumes = (DATA, RESTORED)
    cluster.refuse = lambda request: (
        NoSpaceError("no room") if isinstance(request, requests.CreateSnapshot) else None
    )
    assert run("volume", "import", "restored", full, "--yes").exit_code == 7
    assert device("restored").read_bytes() == b"\3" * (SIZE + MIB)
    assert run("volume", "import", "restored", full, "--yes", "--no-snapshot").exit_code == 0


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["changes", "data@monday", "mail@tuesday"], "belong to different volumes"),
        (["changes", "data", "data@tuesday"], "write VOLUME@SNAPSHOT"),
        (["export", "data", "x"], "write VOLUME@SNAPSHOT"),
        (["export", "data@monday", "-", "--json"], "--json cannot be combined with -"),
        (["export", "data@monday", ""], "it must not be empty"),
    ],
    ids=str,
)
def test_usage_errors(run: Run, cluster: FakeCluster, arguments: list[str], said: str) -> None:
    done = run("volume", *arguments)
    assert (done.exit_code, said in " ".join(done.stderr.split())) == (2, True), done.output
    assert not cluster.asked


def test_export_writes_special_files_in_place(run: Run, device: Device) -> None:
    os.mkfifo(device("pipe"))
    reader = os.open(device("pipe"), os.O_RDONLY | os.O_NONBLOCK)
    os.set_blocking(reader, True)
    (device("data@monday")).write_bytes(bytes(SIZE))
    assert run("volume", "export", "data@monday", str(device("pipe"))).exit_code == 0
    with os.fdopen(reader, "rb") as found:
        assert StreamReader(found).copy.snapshot == "monday"
    assert device("pipe").is_fifo()


@pytest.mark.parametrize(
    ("source", "target", "warns"),
    [(4096, 512, True), (512, 4096, True), (4096, 4096, False), (0, 4096, False)],
)
def test_import_warns_of_another_sector_size(
    run: Run, cluster: FakeCluster, device: Device, source: int, target: int, warns: bool
) -> None:
    cluster.volumes = (
        msgspec.structs.replace(DATA, sector_bytes=source),
        msgspec.structs.replace(RESTORED, sector_bytes=target),
    )
    run("volume", "export", "data@monday", str(device("copy")))
    done = run("volume", "import", "restored", str(device("copy")))
    assert done.exit_code == 0, done.output
    assert (f"--sector-size {source}" in " ".join(done.stderr.split())) is warns
    assert device("restored").read_bytes() == content(1) + bytes(MIB)


def test_encrypted_volume_is_exported_only_on_request(
    run: Run, cluster: FakeCluster, device: Device
) -> None:
    cluster.volumes = (msgspec.structs.replace(DATA, key_id="1" * 16), RESTORED)
    export = ("volume", "export", "data@monday", str(device("full")))
    assert "add --decrypt" in run(*export).stderr
    assert not device("full").exists()
    assert run(*export, "--decrypt").exit_code == 0
    done = run("volume", "import", "restored", str(device("full")))
    assert "data is encrypted, and restored is not" in done.stderr
    assert device("restored").read_bytes() == content(1) + bytes(MIB)


@pytest.mark.parametrize("from_encrypted", [True, False])
def test_import_into_an_encrypted_thin_volume_writes_only_real_zeros(
    run: Run,
    cluster: FakeCluster,
    device: Device,
    monkeypatch: pytest.MonkeyPatch,
    from_encrypted: bool,
) -> None:
    """The source never wrote its last MiB. Only an unencrypted one reads as zeros there."""

    def discard(fd: int, _: int, where: bytes) -> None:
        offset, length = struct.unpack("=QQ", where)
        os.pwrite(fd, b"?" * length, offset)

    source = msgspec.structs.replace(DATA, key_id="1" * 16 * from_encrypted)
    cluster.volumes = (source, msgspec.structs.replace(RESTORED, key_id="1" * 16, thin=True))
    cluster.ranges = (part(0, 3 * MIB),)
    run("volume", "export", "data@monday", str(device("full")), "--decrypt")
    device("restored").write_bytes(b"\3" * (SIZE + MIB))
    monkeypatch.setattr("vastskyd.stream.device_writer.fcntl.ioctl", discard)
    assert run("volume", "import", "restored", str(device("full")), "--yes").exit_code == 0
    rest = (b"?" if from_encrypted else b"\0") * 2 * MIB
    assert device("restored").read_bytes() == content(1)[: 3 * MIB] + rest
