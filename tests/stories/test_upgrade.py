"""Units that an earlier release has set up."""

import asyncio
import re
import textwrap
from pathlib import Path

import pytest

from tests.stories.site_fixtures import MOUNT, story

GUIDE = Path(__file__).resolve().parents[2] / "docs/guide/upgrading.md"
OLD_DROP_IN = f"[Service]\nReadWritePaths={MOUNT}"
BIND = f"mount --bind {MOUNT}/app /var/lib/app"
HAS_LEVEL = "test -e /run/vastsky/served/*/level"
WRITES = "[Service]\nExecStartPre=sh -c 'echo >>/var/lib/app/starts'\nExecStart=sleep infinity"


def check():
    return textwrap.dedent(re.search(r"\n( *for drop_in in .*?) *```", GUIDE.read_text(), re.S)[1])


@pytest.mark.default_cases("script")
@pytest.mark.parametrize("command", [BIND, "/var/lib/bind"], ids=["command", "script"])
@story
async def test_the_guides_check_finds_a_unit_whose_mount_had_no_effect(site, command):
    site.install("db.service", WRITES)
    site.n1.install("paths.service", f"[Service]\nType=oneshot\nExecStart={command}")
    site.n1.install("paths.service.d/old.conf", OLD_DROP_IN)
    site.n1.install("db.service.d/old.conf", OLD_DROP_IN)
    site.n1.sh(f"cd /var/lib; printf '#!/bin/sh\\n{BIND}\\n' >bind; chmod +x bind; mkdir app")
    await site.serve()
    site.n1.sh(f"mkdir {MOUNT}/app")
    assert site.n1.sh(check()) == ""
    await site.run("volume serve db --mount --unit paths.service --unit db.service")
    assert site.n1.sh(f"ls {MOUNT}/app") == ""
    assert site.n1.sh(check()) == "paths.service"

    await site.run("volume serve db --mount --no-units")
    site.n1.sh(f"cp -a /var/lib/app/. {MOUNT}/app")
    site.install("db.service.d/override.conf", f"[Service]\nBindPaths={MOUNT}/app:/var/lib/app")
    await site.run("volume serve db --mount --unit db.service")
    assert site.n1.sh(f"wc -l <{MOUNT}/app/starts") == "2"


@pytest.mark.long
@story
async def test_a_new_vastskyd_leaves_a_running_unit_and_its_steps_alone(site):
    site.install("db.service", "[Service]\nExecStart=sleep infinity")
    await site.serve("--unit db.service")
    files = "/run/vastsky/served/*/steps /run/systemd/system/db.service.d/*"
    site.n1.sh(f"for file in {files}; do echo '# older' >>$file; done")
    before = site.n1.sh(f"cat {files}"), site.n1.shown("db.service", "MainPID")
    site.world.kill_daemon("n1")
    await asyncio.sleep(30)
    await site.reaches("serving", "n1")
    assert (site.n1.sh(f"cat {files}"), site.n1.shown("db.service", "MainPID")) == before


@pytest.mark.long
@story
async def test_a_volume_with_outdated_steps_is_restarted_once(site):
    site.install("db.service", "[Service]\nExecStart=sleep infinity")
    await site.serve("--unit db.service")
    site.n1.sh("cd /run/vastsky/served/*; rm level owners.py")
    pids = [site.n1.shown("db.service", "MainPID")]
    for _ in range(2):
        site.world.kill_daemon("n1")
        await asyncio.sleep(30)
        await site.reaches("serving", "n1")
        pids.append(site.n1.shown("db.service", "MainPID"))
    assert pids[0] != pids[1] == pids[2]


@pytest.mark.long
@story
async def test_a_busy_mount_keeps_its_outdated_steps_and_its_service_runs(site):
    site.install("db.service", "[Service]\nExecStart=sleep infinity")
    await site.serve("--unit db.service")
    site.n1.sh("cd /run/vastsky/served/*; rm level owners.py")
    with site.n1.shell_in(MOUNT):
        site.world.kill_daemon("n1")
        await asyncio.sleep(40)
        pid = site.n1.shown("db.service", "MainPID")
        await asyncio.sleep(400)
        assert (site.n1.shown("db.service"), site.n1.shown("db.service", "MainPID")) == (
            "active",
            pid,
        )
        assert any("busy" in each for each in (await site.status()).problems)
    await site.until("it has new steps", 120, lambda: site.n1.succeeds(HAS_LEVEL))
    await site.reaches("serving", "n1")
