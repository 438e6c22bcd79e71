"""A unit uses the mount of a follower from its start until after its stop."""

import pytest

from tests.stories.site_fixtures import MOUNT, story
from vastskyd.model.api import requests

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
    await site.ask(requests.SetFollow(volume="wal", main="db"))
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
@story
async def test_a_shutdown_unmounts_the_follower_after_the_unit_has_stopped(site):
    site.install("db.service", logging_to(WAL, f"ExecStopPost=cp {WAL}/log /var/tmp"))
    await group(site)
    site.n1.sh("systemctl start --job-mode=replace-irreversibly shutdown.target")
    site.n1.wait_for("! systemctl list-jobs | grep -q vastsky-")
    assert log(site.n1, "/var/tmp") == ["start", "stop"]
    assert not site.n1.succeeds(f"mountpoint {WAL}")
