"""A service that knows only its own data directory runs on a volume."""

import asyncio

import pytest

from tests.stories.site_fixtures import MOUNT, story
from vastskyd.head.standby_checks import GUARDS_AGAIN_S, MOUNT_POINTS_AGAIN_S

DATA, OTHER = "/var/lib/db", "/home/db"
# Like a packaged unit, it does not depend on the volume, and has a sandbox.
UNIT = f"""[Service]
    User=db
    ProtectSystem=full
    ExecStartPre=sh -c 'echo start >>{DATA}/starts && sync {DATA}/starts {DATA}'
    ExecStart=sleep infinity"""
SERVE = "volume serve db --mount"
with_paths = story(allowed_mount_points=(DATA, OTHER))


async def serve_imported(site) -> str:
    """Each head has the data that its package has created. The unit cannot write to that of n1."""
    for number, head in enumerate((site.n1, site.n2)):
        head.add_accounts(db=4001 + number)
        head.install("db.service", UNIT)
        head.sh(f"install -d -o db {DATA}; touch {DATA}/local")
    site.n1.sh(f"chown root {DATA}")
    site.n1.sh("install -d -o db /srv/old; echo rows >/srv/old/table")
    await site.create(mkfs="mkfs.ext4 -q -d /srv/old {}")
    await asyncio.sleep(MOUNT_POINTS_AGAIN_S + 1)
    options = f"--mount-point {DATA} --mount-options noatime --owner db --unit db.service"
    return await site.run(f"{SERVE} {options}")


def starts(head) -> int:
    return len(head.sh(f"cat {DATA}/starts").split())


@with_paths
async def test_a_service_moves_with_its_data_directory(site):
    output = await serve_imported(site)
    assert f"is served on n1 at {DATA}, with db.service" in output
    assert f"the files in {DATA} on n1 are hidden" in output
    await site.run("volume move db n2")
    assert (site.n2.sh(f"cat {DATA}/table"), starts(site.n2)) == ("rows", 2)
    assert "noatime" in site.n2.sh(f"findmnt -no OPTIONS {DATA}")
    assert site.n1.sh(f"ls -A {DATA}") == "local"


@pytest.mark.long
@with_paths
async def test_a_plain_mounts_own_path_refuses_writes_where_the_volume_is_absent(site):
    def is_sealed(head) -> bool:
        return not head.succeeds(f"mkdir -p {OTHER}/job && rmdir {OTHER}/job")

    site.n2.sh("chmod 555 /home")
    await site.serve(f"--mount-point {OTHER}")
    await site.run("volume set db --standby n1 --standby n2")
    await asyncio.sleep(2 * GUARDS_AGAIN_S)
    assert (is_sealed(site.n1), is_sealed(site.n2)) == (False, True)
    site.power_cut("n1")
    await site.reaches("serving", "n2")
    site.power_on("n1")
    assert (is_sealed(site.n1), is_sealed(site.n2)) == (True, False)
    await site.run("volume serve db --stop")
    await site.until("it is lifted", 120, lambda: not (is_sealed(site.n1) or is_sealed(site.n2)))


@pytest.mark.long
@with_paths
async def test_a_head_takes_over_while_its_local_copy_runs(site):
    await serve_imported(site)
    site.n2.sh("systemctl start db.service")  # as a package upgrade does
    assert site.n2.sh(f"ls {DATA}").split() == ["local", "starts"]
    site.power_cut("n1")
    await site.reaches("serving", "n2")
    assert (site.n2.sh(f"cat {DATA}/table"), starts(site.n2)) == ("rows", 2)


@pytest.mark.long
@with_paths
async def test_refusals_and_a_rename_do_not_interrupt_the_service(site):
    await serve_imported(site)
    site.n1.sh(f"ln -s /etc {OTHER}")
    for options, reason in (
        ("--mount-point /etc", "/etc cannot be a mount point"),
        ("--mount-point /var/www", "n1 does not allow the mount point /var/www"),
        (f"--mount-point {OTHER}", f"{OTHER} is a symbolic link"),
        ("--mount-options nobarrier", "'nobarrier' is not supported"),
    ):
        assert reason in await site.refused(f"{SERVE} {options}")
    await site.run("volume rename db main")
    assert f"is served on n1 at {DATA}" in await site.run("volume serve main --mount")
    assert starts(site.n1) == 1


@pytest.mark.long
@pytest.mark.parametrize(
    ("options", "reason"),
    [("--mount-options prjquota", "tune2fs -Q prjquota"), (f"--mount-point {OTHER}", "db.service")],
)
@with_paths
async def test_a_change_that_fails_is_undone(site, options, reason):
    await serve_imported(site)
    output = await site.refused(f"{SERVE} {options}")
    assert "is not served with the new settings" in output
    assert reason in output
    assert "its state is serving" in output
    assert (site.n1.shown("db.service", "ActiveState"), starts(site.n1)) == ("active", 2)
    await site.run("volume move db n2")


@pytest.mark.long
@with_paths
async def test_the_volume_returns_to_the_default_path(site):
    await serve_imported(site)
    await site.run(f"{SERVE} --no-units --mount-point {OTHER}")
    await site.run(f"{SERVE} --mount-point {MOUNT}")
    assert site.n1.sh(f"cat {MOUNT}/table") == "rows"
    assert site.n1.sh(f"find {DATA} {OTHER}").split() == [DATA, f"{DATA}/local", OTHER]


@pytest.mark.long
@pytest.mark.parametrize("path", [DATA, OTHER])
@with_paths
async def test_a_sandbox_that_hides_the_path_still_reaches_the_volume(site, path):
    # These heads have too few device nodes for a private /dev.
    settings = "[Service]\nPrivateDevices=no\nExecStartPre=ls /srv/volume"
    site.install("vastsky-trim@.service.d/list.conf", settings)
    await site.serve(f"--mount-point {path}")
    site.n1.sh(f"systemctl start vastsky-trim@{(await site.volume('db')).id}")
    assert "lost+found" in site.n1.log()


@pytest.mark.long
@story(allowed_mount_points=("/var/lib/pg/17/main",))
async def test_a_path_below_another_accounts_directory_is_refused(site):
    site.n1.sh("mkdir -p /var/lib/pg/17/main; chown -R 4001 /var/lib/pg")
    await site.create()
    await asyncio.sleep(MOUNT_POINTS_AGAIN_S + 1)
    output = await site.refused(f"{SERVE} --mkfs --mount-point /var/lib/pg/17/main")
    assert "use /var/lib/pg or a directory directly in it" in " ".join(output.split())


@pytest.mark.long
@story(allowed_mount_points=("/var/lib/pgsql/data",))
async def test_a_service_fails_over_in_its_accounts_home_directory(site):
    """As PostgreSQL does on Fedora. Its package can write there wherever the volume is absent."""
    data = "/var/lib/pgsql/data"
    for number, head in enumerate((site.n1, site.n2)):
        head.add_accounts(db=4001 + number)
        head.install("db.service", UNIT.replace(DATA, data))
        head.sh(f"install -d -m 700 -o db /var/lib/pgsql {data}")
    await site.serve(f"--mount-point {data} --owner db --unit db.service")
    site.power_cut("n1")
    await site.reaches("serving", "n2")
    assert site.n2.sh(f"wc -l <{data}/starts") == "2"
    assert not site.n1.succeeds(f"touch {data}/local")
    site.power_on("n1")
    await site.until("it is writable", 300, lambda: site.n1.succeeds(f"touch {data}/local"))


@pytest.mark.long
@with_paths
async def test_a_change_after_which_a_unit_ends_at_once_is_undone(site):
    program = f"sh -c 'mountpoint {DATA} && exec sleep infinity'"
    site.install("db.service", f"[Service]\nExecStart={program}")
    await site.serve(f"--mount-point {DATA} --unit db.service")
    assert "previous settings" in await site.refused(f"{SERVE} --mount-point {OTHER}")
    await site.reaches("serving", "n1")
    site.n1.sh(f"mountpoint {DATA}")


@pytest.mark.long
@with_paths
async def test_the_owner_does_not_change_in_a_remount_that_may_be_undone(site):
    await serve_imported(site)
    site.n1.add_accounts(web=4002)
    assert "separate command" in await site.refused(f"{SERVE} --owner web --mount-options noexec")
    assert (site.n1.sh(f"stat -c %U {DATA}"), starts(site.n1)) == ("db", 1)


@pytest.mark.long
@story
async def test_an_option_that_a_bind_mount_would_hide_is_refused(site):
    await site.serve()
    site.n1.sh(f"mount -o bind,X-mount.mkdir {MOUNT} /home/app")
    assert "without the option lazytime" in await site.refused(f"{SERVE} --mount-options lazytime")
    site.n1.sh("umount /home/app")
    await site.run(f"{SERVE} --mount-options lazytime")
    site.n1.sh(f"mount --bind {MOUNT} /home/app")
    await site.run(f"{SERVE} --mount-options lazytime,noatime")
    assert "lazytime" in site.n1.sh(f"findmnt -no OPTIONS {MOUNT}")
