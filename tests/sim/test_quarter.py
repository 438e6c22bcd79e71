"""Checks what the administrator of three hosts is told during a quarter of a year.

Sizes and schedules are real. Copies are accelerated, and the clocks skip the idle time.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import pytest

from tests.sim.disaster.terminal import vastskyctl
from tests.sim.fixtures.administrator import (
    DISK_BYTES,
    REBUILD_DELAY_S,
    SPEED,
    Office,
    blamed_in,
    commands_in,
)
from tests.sim.fixtures.hosts import shut_down, skip
from vastskyd.head.scrubber import Scrubber
from vastskyd.manager.rules.legs import scrub
from vastskyd.model.api import requests
from vastskyd.model.units import GIB
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.disks import FakeMedia

HOUR_S, DAY_S = 3600, 86_400
HOSTS = ("n1", "n2", "n3")
SIZES_GIB = (768, 300, 200, 200, 128, 100, 64, 64, 60, 60, 50, 50, 40, 40, 32, 32, 20, 20, 10, 10)
NAMES = tuple(f"v{number}" for number in range(len(SIZES_GIB)))
WITH_SNAPSHOTS, WEEKLY = NAMES[-3:], NAMES[-5:]
# Any other problem is a false alarm. Even a brief one would be notified at the real speed.
JUSTIFIED = {
    "cluster-lacks-space", "rebuild-lacks-space", "disk-missing", "node-unreachable",
    "manager-away", "volume-degraded", "volume-unknown",
    "backup-late",  # until the backups have caught up with a skip of the clocks
}  # fmt: skip


async def set_up(office: Office, password: Path) -> None:
    await office.enrol_all()
    office.spawn(office.watch())
    await office.run(f"backup target add nas /mnt/nas --password-file {password}")
    for number, (name, size) in enumerate(zip(NAMES, SIZES_GIB, strict=True)):
        thin = "--thin" * (number % 4 == 3)
        await office.run(f"volume create {name} {size}G --attach {HOSTS[number % 3]} {thin}")
        if number % 2:
            await office.ask(requests.SetStandby(volume=name, heads=HOSTS))
    await write(office)
    await office.run("volume detach v4")
    for name in NAMES:
        await office.run(f"backup schedule {name} --to nas --every {backup_days(name)}d")
    for name in WITH_SNAPSHOTS:
        await office.run(f"volume set {name} --snapshot-every 7d --keep 4")
    await settle(office)


def backup_days(name: str) -> int:
    return 7 if name in WEEKLY else 28


async def write(office: Office) -> None:
    for name in NAMES:
        if (head := office.attached_on(name)) and office.world.hosts[head].powered:
            async with asyncio.timeout(60):
                assert await office.checker.write(head, name, 0)


async def settle(office: Office) -> None:
    for _ in range(90):
        await asyncio.sleep(10)
        status = await office.ask(requests.ShowStatus(brief=True))
        if status.volumes_redundant == status.volumes and not status.jobs_running:
            return
    raise AssertionError((await office.run("status")).output)


@asynccontextmanager
async def incident(office: Office, *kinds: str, at_fault: str = "none") -> AsyncIterator[None]:
    """`kinds` must be notified and resolved. `at_fault` is a disk, or a host with all its disks."""
    assert not office.mailbox.received
    office.told.clear()
    yield
    await settle(office)
    for duration_s in (60, 2 * HOUR_S):  # for the all-clear, and for whatever is still held
        await skip(office, duration_s)
    received = [each.kind for each in office.mailbox.received]
    assert not await office.problems()
    assert len(received) <= 5, received
    assert {*kinds, *(f"{kind}-resolved" for kind in kinds)} <= {*received}
    for text in office.told:
        assert all(disk.startswith(at_fault) for disk in blamed_in(text)), text
        for command in commands_in(text):
            if command == "events" or " list" in command:
                await office.run(command)
            assert command.split()[:2] in office.typed, text
    office.mailbox.received.clear()


async def follow_advice(office: Office, *accepted: str, head: str = "") -> None:
    """Runs the suggestions of `status` that begin with one of `accepted`, and dry runs the rest."""
    output = (await office.run("status")).output
    commands = commands_in(output.replace("HEAD", head))
    assert all(f"`vastskyctl {each}" in output for each in accepted), output
    for command in sorted(commands, key=lambda each: each.startswith(accepted)):
        is_real = command.startswith(accepted) or " list" in command
        await office.run(command if is_real else f"{command} --dry-run")


async def reboot(host: str, office: Office) -> None:
    async with incident(office, "manager-away", at_fault=host):
        await shut_down(office, [host], reboots=True)
        await write(office)
        await asyncio.sleep(80)
        await follow_advice(office, head=min({*HOSTS} - {host}))
        office.power_on(host)


async def crash(office: Office) -> None:
    async with incident(office, "node-unreachable", "volume-unknown", at_fault="n3"):
        office.world.power_cut("n3")
        await asyncio.sleep(REBUILD_DELAY_S)
        await write(office)
        await skip(office, HOUR_S)
        await follow_advice(office, "volume failover", head="n2")
        await skip(office, 3 * HOUR_S)
        await follow_advice(office)
        office.power_on("n3")


async def replacement(office: Office) -> None:
    async with incident(office, "disk-missing", at_fault="n1-0"):
        host = office.world.hosts["n1"]
        host.pull("n1-0")
        await write(office)
        for _ in range(3):
            await skip(office, HOUR_S)
        await settle(office)
        await follow_advice(office, "disk retire")
        host.insert(new := FakeMedia("n1-new", DISK_BYTES))
        new.zero_bytes_s = host.media[0].zero_bytes_s
        await asyncio.sleep(10)
        await office.run("disk enrol n1:/dev/disk/by-id/n1-new")
        await follow_advice(office, "cluster rebalance")


async def shortage(office: Office) -> None:
    """The week's snapshots and backups run while the cluster is nearly full."""
    async with incident(office, "cluster-lacks-space"):
        size_gib = (await office.status()).free_bytes // 2 // GIB - 200
        await office.run(f"volume create archive {size_gib}G")
        refused = await vastskyctl(office.answer, "volume create more 1T")
        assert "not enough space" in refused.output
        for command in commands_in(refused.output):
            await office.run(command)
        await week(office)
        await skip(office, HOUR_S)
        await office.run("volume delete archive")


async def week(office: Office) -> None:
    await write(office)
    await skip(office, 7 * DAY_S)
    await settle(office)
    now_s = (await office.status()).time_s
    state = office.state()
    for volume in map(state.volume, NAMES):
        last = volume.scrubbed
        assert not (last and last.skipped), last
        assert now_s - (last.ended_s if last else volume.created_s) < 29 * DAY_S, volume.name
        assert now_s - volume.backups[0].last_success_s < (backup_days(volume.name) + 1) * DAY_S
        if volume.name in WITH_SNAPSHOTS:
            assert now_s - volume.pool.automatic()[-1].made_s < DAY_S


CALENDAR = {
    1: shortage,
    2: partial(reboot, "n1"),
    3: crash,
    5: replacement,
    6: partial(reboot, "n2"),
    10: partial(reboot, "n3"),
}


@pytest.mark.long
def test_a_quarter_of_a_year(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        await set_up(office := Office(1), password)
        for number in range(1, 13):  # the shortage adds a week
            await week(office)
            assert max(starts.values(), default=0) <= 5, "scrubs keep displacing each other"
            if number in CALENDAR:
                await CALENDAR[number](office)
        assert not office.mailbox.received
        assert office.kinds <= JUSTIFIED
        await office.attach("v4")
        for name in NAMES:
            await office.checker.read_all(office.attached_on(name), name)
        office.world.check()

    def counted(scrubber, volume, spec, segment) -> None:
        starts[volume.id, spec.scrub] += 1
        begin(scrubber, volume, spec, segment)

    starts, begin = Counter(), Scrubber._begin
    monkeypatch.setattr(Scrubber, "_begin", counted)
    monkeypatch.setattr(scrub, "WAIT_MAX_S", scrub.WAIT_MAX_S / SPEED)
    monkeypatch.setattr(scrub, "_REQUEUE_S", scrub._REQUEUE_S / SPEED)
    (password := tmp_path / "password").write_text("a password\n")
    loop.run(main())
