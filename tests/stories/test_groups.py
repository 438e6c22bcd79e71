"""A unit uses the mount of a follower from its start until after its stop."""

import pytest

from tests.stories.site_fixtures import MOUNT, story
from vastskyd.cli.commands.volume import serve

WAL, OWN_PATH = "/srv/vastsky/wal", "/var/lib/wal"


def logging_to(directory, settings=""):
    """Returns a unit that keeps the directory busy, and durably records its starts and stops."""
    return f"""[Service]
        WorkingDirectory={directory}
        ExecStartPre=sh -ec 'mountpoint -q {MOUNT}; echo start >>log; sync -f .'
        ExecStart=sleep infinity
        ExecStop=sh -ec 'sleep 0.2; echo stop >>{directory}/log'
        {settings}"""


def log(head, directory=WAL):
    return head.sh(f"cat {directory}/log").split()


async def group(site, options=""):
    await site.serve()
    await site.run("volume create wal 64M --attach n1")
    await site.run(f"volume serve wal --mount --mkfs {options}")
    await site.run("volume set wal --follow db")
    await site.run("volume serve db --mount --unit db.service")


@story
async def test_a_sandboxed_unit_stops_before_its_follower_is_mounted_again(site):
    site.install("db.service", logging_to(WAL, "ProtectSystem=strict\nRestart=always"))
    await group(site)
    await site.run("volume serve wal --mount --mount-options noatime")
    await site.reaches("serving", "n1")
    assert log(site.n1) == ["start", "stop", "start"]
    assert (await site.volume("db")).service.restarts == 0


@pytest.mark.long
@story(allowed_mount_points=(OWN_PATH,))
async def test_the_log_survives_a_move_a_power_cut_and_a_reboot(site):
    site.install("db.service", logging_to(OWN_PATH))
    await group(site, f"--mount-point {OWN_PATH}")
    await site.run("volume move db n2")
    site.power_cut("n2")
    await site.reaches("serving", "n1")
    site.power_on("n2")
    await site.run("volume set db --no-standby")
    for name in ("db", "wal"):
        await site.until("redundant", 120, lambda name=name: site.redundant(name))
    site.power_cut("n1")
    site.power_on("n1")
    await site.until("it runs again", 120, lambda: site.n1.shown("db.service") == "active")
    await site.reaches("serving", "n1")
    assert log(site.n1, OWN_PATH) == ["start", "stop", "start", "start", "start"]
    assert site.n2.sh(f"ls -A {OWN_PATH}") == ""


@pytest.mark.long
@story
async def test_a_shutdown_unmounts_the_follower_after_the_unit_has_stopped(site):
    site.install("db.service", logging_to(WAL, f"ExecStopPost=cp {WAL}/log /var/tmp"))
    await group(site)
    site.n1.sh("systemctl start --job-mode=replace-irreversibly shutdown.target")
    site.n1.wait_for("! systemctl list-jobs | grep -q vastsky-")
    assert log(site.n1, "/var/tmp") == ["start", "stop"]
    assert not site.n1.succeeds(f"mountpoint {WAL}")


@pytest.mark.long
@story
async def test_a_running_unit_gains_and_loses_a_follower(site):
    site.install("db.service", logging_to(MOUNT))
    await site.serve("--unit db.service")
    await site.run("volume create wal 64M --follow db")
    await site.run("volume serve wal --mount --mkfs")
    assert site.n1.succeeds(f"mountpoint {WAL}")
    mount = f"vastsky-mount@{(await site.volume('wal')).id}.service"
    await site.until("bound", 30, lambda: mount in site.n1.shown("db.service", "BindsTo"))
    assert mount in site.n1.shown("db.service", "After")
    await site.run("volume set wal --no-follow")
    await site.until("unbound", 30, lambda: mount not in site.n1.shown("db.service", "BindsTo"))
    await site.run("volume detach wal")
    assert log(site.n1, MOUNT) == ["start"]


@pytest.mark.long
@story
async def test_the_unit_runs_while_a_shell_keeps_its_follower_busy(site):
    site.install("db.service", logging_to(WAL))
    await group(site)
    with site.n1.shell_in(WAL):
        assert "busy" in await site.refused("volume serve wal --mount --mount-options noatime")
        await site.reaches("serving", "n1")
        assert "wal" in await site.refused("volume move db n2")
        await site.reaches("serving", "n1")
    assert log(site.n1)[-1] == "start"


@story
async def test_the_command_names_the_follower_that_the_unit_waits_for(site, monkeypatch):
    monkeypatch.setattr(serve, "_QUIET_S", 0.0)
    site.install("db.service", logging_to(WAL))
    await site.serve()
    await site.run("volume create wal 64M --follow db")
    await site.refused("volume serve wal --mount")
    refused = await site.refused("volume serve db --mount --unit db.service")
    assert "db is not served on n1: volume wal: the volume has no file system" in refused
    await site.run("volume serve wal --mount --mkfs")
    await site.reaches("serving", "n1")
    assert log(site.n1) == ["start"]
