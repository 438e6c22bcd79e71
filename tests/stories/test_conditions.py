"""Units that systemd skips, because a condition is not met."""

import asyncio

import pytest

from tests.stories.site_fixtures import MOUNT, story

SLEEPS = "[Service]\nExecStart=sleep infinity"
ONCE = "[Service]\nType=oneshot\nExecStart=true"
CONDITION = f"ConditionPathIsMountPoint={MOUNT}"
SERVE = "volume serve db --mount"


@pytest.mark.default_cases("daemon")
@pytest.mark.parametrize("service", [SLEEPS, ONCE], ids=["daemon", "oneshot"])
@story(allowed_mount_points=("/home/db",))
async def test_a_new_path_that_a_units_condition_rejects_is_undone(site, service):
    site.install("db.service", f"[Unit]\n{CONDITION}\n{service}")
    site.install("web.service", SLEEPS)
    await site.serve("--unit db.service --unit web.service")
    output = await site.refused(f"{SERVE} --mount-point /home/db")
    assert f"skipped db.service, because {CONDITION} is not met" in output
    assert "previous settings" in output
    assert site.n1.shown("db.service") == "active"


@pytest.mark.long
@story
async def test_a_skipped_unit_fails_the_first_start_but_stops_no_other(site):
    site.install("db.service", f"[Unit]\nConditionPathExists=/home/ready\n{SLEEPS}")
    site.install("web.service", SLEEPS)
    await site.create()
    output = await site.refused(f"{SERVE} --mkfs --unit db.service --unit web.service")
    assert "ConditionPathExists=/home/ready" in output
    pid = site.n1.shown("web.service", "MainPID")
    site.n1.sh("touch /home/ready")
    await site.reaches("serving", "n1")
    assert site.n1.shown("web.service", "MainPID") == pid != "0"


@pytest.mark.long
@story
async def test_a_setup_that_has_nothing_to_do_is_no_failure(site):
    site.install("paths.service", f"[Unit]\nConditionPathExists=!{MOUNT}/lost+found\n{ONCE}")
    site.install("db.service", SLEEPS)
    await site.serve("--unit paths.service --unit db.service")
    await site.run("volume move db n2")
    assert site.n1.sh("find /run/systemd/system -name '*vastsky*'") == ""
    for _ in range(8):
        await asyncio.sleep(4)
        assert (await site.volume("db")).service.state == "serving"


@story(allowed_mount_points=("/home/db",))
async def test_a_unit_starts_only_with_its_volume_and_despite_an_outdated_condition(site):
    site.install("db.service", SLEEPS)
    site.n2.sh("true")
    await site.serve("--unit db.service")
    await asyncio.sleep(25)
    site.n2.sh("systemctl restart db.service")  # as a package's script does
    assert site.n2.shown("db.service") == "inactive"
    assert not site.n2.succeeds(f"mkdir -p {MOUNT}/data")
    site.n2.sh("mount -o remount,bind,ro /etc/systemd/system")
    await site.run(f"{SERVE} --mount-point /home/db")
    await site.run("volume move db n2")
    assert CONDITION in site.n2.sh("cat /etc/systemd/system/db.service.d/*")
    assert site.n2.shown("db.service") == "active"
