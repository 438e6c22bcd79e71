"""Runs the guide's takeover and failback with vastskyctl, on two simulated clusters whose backup
jobs are the real program with restic."""

import asyncio
import json
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
from msgspec.structs import replace

from tests.backups.volume import PASSWORD
from tests.cli.conftest import runner
from tests.requirements import require_program
from vastskyd.backups.job import BackupJob
from vastskyd.backups.target import Target
from vastskyd.cli.main import main
from vastskyd.model.cluster.backups import Operation
from vastskyd.model.units import MIB
from vastskyd.simulator import backup_targets
from vastskyd.simulator.kernel.blocks import Bio, Op
from vastskyd.simulator.live import cluster as live
from vastskyd.simulator.live.session import Session, open_session
from vastskyd.simulator.world import World

pytestmark = pytest.mark.long

GUIDE = Path(__file__).parents[2] / "docs/guide/backups.md"
GRAINS = 16


def real_runs(directory: Path, empty_repository: Path) -> type[backup_targets.FakeRun]:
    class RealRun(backup_targets.FakeRun):
        """A file stands for the device. Each MiB begins with the number of its grain's data."""

        async def _run(self) -> None:
            work, own = self.work, directory / self.status.id
            own.mkdir()
            if work.operation not in (Operation.BACK_UP, Operation.RESTORE):
                self.status = await self._job(own)
                return
            is_backup = work.operation is Operation.BACK_UP
            if is_backup and not (directory / "nas" / work.repository).exists():
                shutil.copytree(empty_repository, directory / "nas" / work.repository)
            path = own / (f"{work.volume.id}@{work.device}" if is_backup else work.volume.id)
            with self._device() as block, path.open("wb+", buffering=0) as file:
                before = [await self._io(block, Bio(Op.READ, each)) for each in range(GRAINS)]
                file.write(b"".join(each.to_bytes(8).ljust(MIB, b"\0") for each in before))
                status = await self._job(own)
                for grain, old in enumerate(before):
                    if (new := int.from_bytes(os.pread(file.fileno(), 8, grain * MIB))) != old:
                        await self._io(block, Bio(Op.WRITE, grain, new))
                        await self._io(block, Bio(Op.FLUSH, 0))
            self.status = status

        async def _job(self, own: Path):
            target = Target(replace(self.work.access, url=str(directory / "nas")))
            with ThreadPoolExecutor(1) as pool:
                done = pool.submit(BackupJob(own, self._given, target, Event(), own).run)
                while not done.done():  # noqa: ASYNC110
                    await asyncio.sleep(0.2)
            return done.result()

    shutil.copytree(empty_repository, directory / "nas/catalog")
    return RealRun


def steps(title: str) -> list[tuple[str, str, str]]:
    """Returns the site, command and expected output of each command in a section."""
    section = re.split(r"\n#+ ", GUIDE.read_text().partition(f"# {title}\n")[2])[0]
    found = re.findall(r"(site\d)# vastskyctl (.*)(?:\n *(?!site|`)(\S.*))?", section)
    assert found, title
    return found


class Sites:
    def __init__(self, sessions: dict[str, Session]) -> None:
        self.sessions, self.values = sessions, {}

    def run(self, site: str, command: str, status: int = 0) -> str:
        """Waits for the backups that a schedule has started, as the guide says."""
        session, (words, _, member) = self.sessions[site], command.partition(" | jq -r .")
        session.host.do(without_backup_jobs)
        done = runner().invoke(main, words.split(), input=f"{PASSWORD}\n", env=session.environment)
        assert done.exit_code == status, f"{command}: {done.output}"
        return done.stderr if status else json.loads(done.stdout)[member] if member else done.stdout

    def follow(self, title: str) -> None:
        """A placeholder such as TIME1 must have the same value wherever it appears."""
        for site, command, expected in steps(title):
            output = " ".join(self.run(site, self._filled(command)).split())
            pattern = re.escape(self._filled(expected)).replace(r"\.\.\.", ".*")
            pattern = re.sub(r"(TIME|ID)\d", r"(?P<\g<0>>[0-9a-f-]+)", pattern)
            found = re.fullmatch(pattern or ".*", output)
            assert found, f"{command}: {output}"
            self.values |= found.groupdict()

    def _filled(self, text: str) -> str:
        return re.sub(r"(TIME|ID)\d", lambda name: self.values.get(name[0], name[0]), text)

    def write(self, site: str, data: dict[int, int]) -> None:
        for grain, value in data.items():
            self.sessions[site].host.do(lambda c, at=grain, v=value: head(c).write("data", at, v))

    def read(self, site: str) -> dict[int, int]:
        async def read(cluster) -> dict[int, int]:
            return {each: await head(cluster).read("data", each) for each in range(GRAINS)}

        return {at: value for at, value in self.sessions[site].host.do(read).items() if value}


async def without_backup_jobs(cluster) -> None:
    while cluster.state().backup_tasks:  # noqa: ASYNC110
        await asyncio.sleep(0.2)


def head(cluster):
    volume = cluster.state().volume("data")
    return cluster.world.hosts[volume.attachment.head]


def test_takeover_and_failback(programs, empty_repository, tmp_path, monkeypatch) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    monkeypatch.setattr(backup_targets, "FakeRun", real_runs(tmp_path, empty_repository))
    seeds = iter((1, 2))  # so that the sites create different ids
    monkeypatch.setattr(live, "World", lambda seed, **more: World(next(seeds), **more))
    with open_session(speed=2.0) as one, open_session(speed=2.0) as two:
        sites = Sites({"site1": one, "site2": two})
        for site in sites.sessions:
            sites.run(site, "backup target add nas /mnt/nas --password-file -")
        sites.run("site1", f"volume create data {GRAINS}M --label csi=block --attach")
        sites.write("site1", {0: 1, 5: 1, 9: 1, 15: 1})
        sites.run("site1", "backup create data")
        sites.follow("A second site")

        sites.write("site1", {5: 2})
        sites.follow("Planned takeover")
        assert sites.read("site2") == {0: 1, 5: 2, 9: 1, 15: 1}

        sites.write("site2", {9: 3})
        error = "".join(sites.run("site1", "backup restore data back --standby", 4).split())
        sites.follow("Failback")
        assert all(sites.values[each] in error for each in ("ID1", "ID2"))
        assert sites.read("site1") == {0: 1, 5: 2, 9: 3, 15: 1}
        assert sites.run("site1", "volume show data --json | jq -r .labels") == ["csi=block"]

        sites.write("site1", {0: 4})
        sites.values.clear()
        sites.follow("Planned takeover")
        assert sites.read("site2") == {0: 4, 5: 2, 9: 3, 15: 1}
