"""Failed backups, as the notifier reports them."""

from pathlib import Path

from tests.sim.fixtures.administrator import Office
from tests.sim.fixtures.hosts import skip
from vastskyd.model.cluster.events import Severity
from vastskyd.model.errors import NoSpaceError, UnreachableError
from vastskyd.simulator import loop

NAMES = ("v0", "v1", "v2", "v3")


def test_a_targets_outage_is_one_incident(tmp_path: Path) -> None:
    async def main() -> None:
        office = Office(1)
        received, targets = office.mailbox.received, office.world.backup_targets
        await office.enrol_all()
        office.spawn(office.watch())
        for target in ("nas", "far"):
            await office.run(f"backup target add {target} /mnt/{target} --password-file {password}")

        async def fail(name: str, target: str) -> int:
            before = len(received)
            await office.run(f"backup create {name} --to {target} --no-wait")
            await skip(office, 1800)
            return len(received) - before

        for name in NAMES:
            await office.run(f"volume create {name} 64M --attach n1")
        targets["/mnt/nas"].error = UnreachableError("the target is down")
        assert [await fail(name, "nas") for name in NAMES] == [1, 1, 0, 0]
        targets["/mnt/far"].error = UnreachableError("the target is down")
        assert await fail("v3", "far") == 1
        targets["/mnt/nas"].error = NoSpaceError("the target is full")
        assert await fail("v2", "nas") == 2  # also the summary of the former cause
        targets["/mnt/nas"].error = targets["/mnt/far"].error = None
        for name, target in (*((each, "nas") for each in NAMES), ("v3", "far")):
            await office.run(f"backup create {name} --to {target}")
            await skip(office, 1800)
        await skip(office, 7200)
        errors = " | ".join(each.message for each in received if each.severity is Severity.ERROR)
        assert all(f"{name} to nas failed: on n1: the target is down" in errors for name in NAMES)
        all_clears = [each for each in received if each.kind == "backup-failed-resolved"]
        assert [each.severity for each in all_clears] == [Severity.INFO] * 3
        assert len(received) == 8  # four, two and two

    (password := tmp_path / "password").write_text("a password\n")
    loop.run(main())
