"""Measures the backup engine beside restic on the plain image.

The image has random data, and is not in the page cache when a backup starts. Backups go to a
folder, and the first includes creating the repository. Restores read that folder, directly or from
a server that delays each request by 50 ms; they start without a cache, and include fsync. The
engine restores to a loop device, and restic to a file. The order alternates between rounds.
"""

import argparse
import os
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from threading import Event
from typing import NamedTuple

from vastskyd.backups.job import BackupJob
from vastskyd.backups.target import Target
from vastskyd.backups.values import Source, VolumeInfo
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.cluster.backups import BackedUpVolume, Operation, Work
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.backup_state import RunInput
from vastskyd.model.units import GIB, MIB, format_size, parse_size
from vastskyd.stream.device_writer import open_exclusive

PASSWORD = "benchmark"
VOLUME_ID = "b" * 24
FIRST, CHANGED, RESTORE = "first backup", "1 % changed", "restore"
STANDBY, UPDATE = "new standby", "standby update"
DISTANT, LATENCY_S = "restore at 50 ms", 0.05
RESTIC = f"RESTIC_PASSWORD={PASSWORD} restic --cache-dir cache"
ENGINE = (sys.executable, "-m", "tools.bench.backups")
SCRIPTS = {
    FIRST: f"{RESTIC} --repo target init && {RESTIC} --repo target backup image",
    CHANGED: f"{RESTIC} --repo target backup image",
}
RESTORES = {"folder": RESTORE, "distant": DISTANT}
PLAIN_RESTORE = f'{RESTIC} --repo "$0" restore latest --target out && sync out/image'


class Sample(NamedTuple):
    seconds: float
    cpu_s: float
    peak_mib: float
    """The largest sum of the peak resident sizes of simultaneous processes."""
    requests: int = 0
    delays: float = 0


Samples = dict[str, dict[str, list[Sample]]]
"""The samples of each round, by step and by program."""


def resident_mib(pid: int) -> float:
    total = 0.0
    with suppress(OSError, IndexError):
        total += int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            total += sum(resident_mib(int(child)) for child in children.read_text().split())
    return total


def measure(command: Sequence[str | Path], directory: Path) -> Sample:
    os.sync()
    with (directory / "image").open("rb") as image:
        os.posix_fadvise(image.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    before, started_s, peak_mib = (
        resource.getrusage(resource.RUSAGE_CHILDREN),
        time.monotonic(),
        0.0,
    )
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL) as child:
        while child.returncode is None:
            peak_mib = max(peak_mib, resident_mib(child.pid))
            with suppress(subprocess.TimeoutExpired):
                child.wait(0.1)
    seconds, after = time.monotonic() - started_s, resource.getrusage(resource.RUSAGE_CHILDREN)
    if child.returncode:
        raise SystemExit(f"failed: {command}")
    return Sample(seconds, sum(after[:2]) - sum(before[:2]), peak_mib)


def write_random(path: Path, offset: int, length: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        for done in range(0, length, MIB):
            file.write(os.urandom(min(MIB, length - done)))


def changed_range(size_bytes: int) -> tuple[int, int]:
    return size_bytes // 3, size_bytes // 100


def open_target(directory: Path) -> Target:
    return Target(
        BackupAccess(url=str(directory / "target"), password=PASSWORD), directory / "cache"
    )


def standby_step(step: str) -> None:
    """Performs both runs of a restore job, as another cluster would, on a file as its device."""
    access = BackupAccess(url=str(Path.cwd() / "target"), password=PASSWORD)
    target, out = Target(access, Path("standby-cache")), Path("out")
    volume = BackedUpVolume(id=VolumeId("standby"), name="standby", size_bytes=0)
    selector, applied = VOLUME_ID, (out / "applied").read_text() if step == UPDATE else ""
    with (out / volume.id).open("ab") as file:
        file.truncate(Path("image").stat().st_size)
    for operation in (Operation.FIND, Operation.RESTORE):
        work = Work(
            operation=operation, target="bench", access=access, selector=selector, volume=volume,
            update=step == UPDATE, applied=applied,
        )  # fmt: skip
        status = BackupJob(out, RunInput(work=work), target, Event(), out).run()
        if status.error_code:
            raise SystemExit(status.message)
        selector = f"{VOLUME_ID}@{status.backups[0].label}"
    (out / "applied").write_text(status.backups[0].id)


def engine_step(step: str) -> None:
    """Runs in a process of its own, in the directory of the image."""
    target, size_bytes = open_target(Path.cwd()), Path("image").stat().st_size
    number = 1 if step == FIRST else 2
    source = Source(
        device="image",
        volume=VolumeInfo(id=VOLUME_ID, name="bench", size_bytes=size_bytes),
        label=str(number),
        content=f"{VOLUME_ID}.{number}",
        made_s=time.time(),
        mapped=[(0, size_bytes)],
        changed=[changed_range(size_bytes)],
        base_content=f"{VOLUME_ID}.{number - 1}",
    )
    target.back_up(source)


def restore_step(url: str, device: str) -> None:
    """Does what a restore job does once its volume is attached."""
    target = Target(BackupAccess(url=url, password=PASSWORD), Path("cache"))
    with open_exclusive(device, device) as fd:
        target.restore_to(target.find(VOLUME_ID), fd)


def prepare(image: Path, directory: Path, *, plain: bool) -> None:
    (directory / "out").mkdir(parents=True)
    (directory / "image").hardlink_to(image)
    if not plain:
        open_target(directory).initialize()


@contextmanager
def loop_device(path: Path, size_bytes: int) -> Iterator[str]:
    with path.open("wb") as file:
        file.truncate(size_bytes)
    command = ["losetup", "--find", "--show", "--direct-io=on", str(path)]
    with open(subprocess.check_output(command, text=True).strip(), "rb") as device:
        subprocess.run(["losetup", "--detach", device.name], check=True)  # at the last close
        yield device.name


def check_restored(directory: Path, name: str) -> None:
    if subprocess.run(["cmp", "image", name], cwd=directory, check=False).returncode:
        raise SystemExit("the restored image differs")
    (directory / name).unlink()


def run_restore(step: str, directory: Path, *, plain: bool) -> Sample:
    from tools.bench.distant_target import distant_target  # noqa: PLC0415 - not in measured steps

    shutil.rmtree(directory / "cache")
    with distant_target(directory / "target", LATENCY_S) as server:
        url = server.url if step == DISTANT else str(server.folder)
        if plain:
            sample = measure(["sh", "-c", PLAIN_RESTORE, url], directory)
        else:
            size_bytes = (directory / "image").stat().st_size
            with loop_device(directory / "out/image", size_bytes) as device:
                sample = measure([*ENGINE, "--restore-step", url, device], directory)
    check_restored(directory, "out/image")
    return sample._replace(requests=len(server.arrivals_s), delays=server.delays())


def run_step(step: str, directory: Path, *, plain: bool) -> Sample:
    if step in RESTORES.values():
        return run_restore(step, directory, plain=plain)
    sample = measure(["sh", "-c", SCRIPTS[step]] if plain else [*ENGINE, "--step", step], directory)
    if step == UPDATE:
        check_restored(directory, "out/standby")
    return sample


def run_steps(image: Path, steps: Iterable[str], *, plain: bool) -> Iterator[tuple[str, Sample]]:
    with tempfile.TemporaryDirectory(dir=image.parent) as name:
        prepare(image, Path(name), plain=plain)
        for step in steps:
            if step == CHANGED:
                write_random(image, *changed_range(image.stat().st_size))
            yield step, run_step(step, Path(name), plain=plain)


def compare_restores(directory: Path, size_bytes: int, rounds: int, steps: Sequence[str]) -> None:
    """Restores the same two backups in each round. Their repositories have the same key, because
    restic adapts the cost of a new key to the current load."""
    (image := directory / "image").touch()
    write_random(image, 0, size_bytes)
    repositories = {"engine": f"target/{VOLUME_ID}", "restic": "target"}
    for name, path in repositories.items():
        prepare(image, directory / name, plain=name == "restic")
        shutil.copytree(directory / "engine/target/catalog", directory / name / path)
    run_step(FIRST, directory / "engine", plain=False)
    run_step(CHANGED, directory / "restic", plain=True)
    samples: Samples = {step: {name: [] for name in repositories} for step in steps}
    for number in range(rounds):
        for name in list(repositories)[:: -1 if number % 2 else 1]:
            print(f"round {number + 1}: {name}", flush=True)
            for step in steps:
                samples[step][name].append(run_step(step, directory / name, plain=name == "restic"))
    report(samples, size_bytes, rounds)


def compare_updates(directory: Path, size_bytes: int, rounds: int) -> None:
    (image := directory / "image").touch()
    write_random(image, 0, size_bytes)
    samples: Samples = defaultdict(lambda: {"engine": []})
    for _ in range(rounds):
        for step, sample in run_steps(image, (FIRST, STANDBY, CHANGED, UPDATE), plain=False):
            samples[step]["engine"].append(sample)
    report(samples, size_bytes, rounds)


def compare(directory: Path, size_bytes: int, rounds: int) -> None:
    sizes = {
        "engine": size_bytes,
        "restic": size_bytes,
        "engine, 1/10 size": size_bytes // 10 // 4096 * 4096,
    }
    for size in set(sizes.values()):
        (directory / str(size)).touch()
        write_random(directory / str(size), 0, size)
    samples: Samples = defaultdict(lambda: {name: [] for name in sizes})
    for number in range(rounds):
        for name in list(sizes)[:: -1 if number % 2 else 1]:
            print(f"round {number + 1}: {name}", flush=True)
            for step, sample in run_steps(
                directory / str(sizes[name]), (*SCRIPTS, RESTORE, DISTANT), plain=name == "restic"
            ):
                samples[step][name].append(sample)
    report(samples, size_bytes, rounds)


def report(samples: Samples, size_bytes: int, rounds: int) -> None:
    from tools.bench.objects.__main__ import print_table  # noqa: PLC0415 - not in measured steps

    print(
        f"\n{format_size(size_bytes)}, {os.cpu_count()} cores: median (range) of {rounds} rounds."
    )
    titles = ("Seconds", "CPU seconds", "Peak memory, MiB", "Requests", "Delays in sequence")
    for field, title in enumerate(titles):
        rows = {
            step: {name: [each[field] for each in found] for name, found in row.items()}
            for step, row in samples.items()
            if row["engine"][0][field]
        }
        if rows:
            print_table(title, rows, ratio=False)
    ratios = {
        "first backup, speed relative to restic (>= 0.8)": ((FIRST, "restic"), (FIRST, "engine")),
        "restore, speed relative to restic (>= 0.8)": ((RESTORE, "restic"), (RESTORE, "engine")),
        "at 50 ms, speed relative to restic (>= 0.75)": ((DISTANT, "restic"), (DISTANT, "engine")),
        "1 % changed, time relative to first (<= 0.1)": ((CHANGED, "engine"), (FIRST, "engine")),
        "standby update, time relative to new (<= 0.15)": ((UPDATE, "engine"), (STANDBY, "engine")),
    }
    rows = {}
    for title, sides in ratios.items():
        if any(name not in samples.get(step, ()) for step, name in sides):
            continue
        pairs = list(zip(*(samples[step][name] for step, name in sides), strict=True))
        rows[title] = {
            "by time": [above.seconds / below.seconds for above, below in pairs],
            "by CPU time": [above.cpu_s / below.cpu_s for above, below in pairs],
        }
    print_table("Ratio within a round (target)", rows, ratio=False)


def main() -> None:
    parser = argparse.ArgumentParser(prog="./run bench --backups", description=__doc__)
    add = parser.add_argument
    add("--rounds", type=int, default=3)
    add("--size", type=parse_size, default=2 * GIB, help="the targets are defined for 10G")
    add("--directory", type=Path, default=Path("build"), help="needs 3.2 times the size")
    add(
        "--restores",
        nargs="*",
        choices=RESTORES,
        help="only these or all restores; needs 4 times the size",
    )
    add("--standby", action="store_true", help="measure a standby volume's update instead")
    add("--step", choices=(*SCRIPTS, STANDBY, UPDATE), help=argparse.SUPPRESS)
    add("--restore-step", nargs=2, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.restore_step:
        restore_step(*options.restore_step)
        return
    if options.step:
        (engine_step if options.step in SCRIPTS else standby_step)(options.step)
        return
    if options.rounds < 1 or options.size < MIB or options.size % MIB or os.geteuid():
        parser.error("needs root, at least one round and a size in whole MiB")
    from tools import backup_programs  # noqa: PLC0415 - not in measured steps

    options.directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.directory.resolve(), prefix="bench-") as name:
        (programs := Path(name, "programs")).mkdir()
        os.environ.update(backup_programs.environment(programs))
        os.environ["PYTHONPATH"] += os.pathsep + str(Path(__file__).resolve().parents[2])
        if options.restores is None:
            (compare_updates if options.standby else compare)(
                Path(name), options.size, options.rounds
            )
        else:
            steps = [RESTORES[each] for each in options.restores or RESTORES]
            compare_restores(Path(name), options.size, options.rounds, steps)


if __name__ == "__main__":
    main()
