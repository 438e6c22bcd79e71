"""Units that run with the drop-in of release 0.9.0."""

import asyncio
import re
import textwrap
from pathlib import Path

import pytest

from tests.stories.site_fixtures import MOUNT, story
from vastskyd.kernel import subprocesses

GUIDE = Path(__file__).resolve().parents[2] / "docs/guide/upgrading.md"
OLD_DROP_IN = f"[Service]\nReadWritePaths={MOUNT}"
BIND = f"mount --bind {MOUNT}/app /var/lib/app"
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
    site.n1.sh("rm /run/vastsky/served/*/owners.py")
    before = site.n1.sh(f"cat {files}"), site.n1.shown("db.service", "MainPID")
    site.world.kill_daemon("n1")
    await asyncio.sleep(30)
    await site.reaches("serving", "n1")
    assert (site.n1.sh(f"cat {files}"), site.n1.shown("db.service", "MainPID")) == before


@pytest.mark.long
@story
async def test_a_socket_that_the_older_drop_in_would_not_start_is_not_stopped(site):
    site.install("db.service", "[Service]\nExecStart=sleep infinity")
    site.install("db.socket", "[Socket]\nListenStream=/run/db\n[Install]\nWantedBy=story.target")
    site.n1.sh("systemctl enable --now db.socket")
    await site.serve()
    site.n1.sh("cd /run/vastsky/served/*; rm owners.py; sed -i '/^    want_sockets$/d' steps")
    await site.run("volume serve db --mount --unit db.service")
    assert site.n1.shown("db.socket") == "active"


@pytest.mark.long
@story
async def test_a_unit_with_the_older_drop_in_is_bound_to_a_new_follower(site, monkeypatch):
    # `systemd-run --wait` needs a message bus, which these heads lack.
    words = (each.replace("--wait", "--service-type=oneshot") for each in subprocesses.BY_SYSTEMD)
    monkeypatch.setattr(subprocesses, "BY_SYSTEMD", tuple(words))
    wal = "/srv/vastsky/wal"
    stop = f"ExecStop=-sh -c 'echo stop >>{wal}/log'"
    site.install("db.service", f"[Service]\nProtectSystem=strict\nExecStart=sleep infinity\n{stop}")
    await site.serve("--unit db.service")
    site.n1.sh("cd /run/vastsky/served/*; rm owners.py; sed -i 's/${FOLLOWERS:-}//' steps")
    await site.run("volume create wal 64M --follow db")
    await site.run("volume serve wal --mount --mkfs")
    mount = f"vastsky-mount@{(await site.volume('wal')).id}.service"

    def is_bound():
        return mount in site.n1.shown("db.service", "BindsTo")

    await site.until("bound", 30, is_bound)
    assert mount in site.n1.shown("db.service", "After")
    await site.run("volume serve wal --mount --mount-options noatime")
    await site.reaches("serving", "n1")
    assert site.n1.sh(f"cat {wal}/log") == "stop"
    await site.run("volume set wal --no-follow")
    await site.until("unbound", 30, lambda: not is_bound())
    await site.run("volume set wal --follow db")
    await site.until("bound again", 30, is_bound)
    await site.run("volume detach db")
    assert not site.n1.succeeds("test -e /run/systemd/system/db.service.d")
