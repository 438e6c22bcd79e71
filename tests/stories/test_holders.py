"""Other users of a served file system refuse an operation, but do not end the service."""

import asyncio

import pytest

from tests.requirements import require_program
from tests.stories.site_fixtures import MOUNT, story

SLEEPS = "[Service]\nExecStart=sleep infinity"
BIND = f"mount -o bind,X-mount.mkdir {MOUNT}/app /var/lib/app"
OVERLAY = f"mount -t overlay -o X-mount.mkdir,lowerdir=/home,upperdir={MOUNT}/app,workdir={MOUNT}/w"
BACKGROUND = "sleep infinity >/dev/null 2>&1 & echo $! >/run/holder"
KILL = "pid=$(</run/holder); kill $pid; while readlink /proc/$pid/cwd; do sleep 0.01; done"
# The commands that start and end each use.
HOLDERS = {
    "bind": (BIND, "umount /var/lib/app"),
    "shell": (f"cd {MOUNT}; {BACKGROUND}", KILL),
    "namespace": (f"unshare --mount sh -c 'cd {MOUNT}; {BACKGROUND}'", KILL),
    "container": (f"unshare --mount --propagation slave sh -c '{BIND}; {BACKGROUND}'", KILL),
    "overlay": (f"{OVERLAY} none /var/lib/app", "umount /var/lib/app"),
    "lazy": (f"{BIND}; cd /var/lib/app; {BACKGROUND}; umount -l /var/lib/app", KILL),
    "foreign": (f"mount -t ramfs none {MOUNT}/app", f"umount {MOUNT}/app"),
}
# Like a container engine that was killed.
LEAVES_MOUNTS = f"""[Service]
    ExecStartPre=mkdir -p {MOUNT}/app {MOUNT}/w {MOUNT}/engine
    ExecStartPre=mount --bind {MOUNT}/engine {MOUNT}/engine
    ExecStartPre={OVERLAY} none {MOUNT}/engine/merged
    ExecStartPre=mount -t tmpfs -o X-mount.mkdir shm "{MOUNT}/engine/s 1"
    ExecStart=sleep infinity"""


@pytest.mark.default_cases("bind")
@pytest.mark.parametrize("holder", HOLDERS)
@story
async def test_the_service_runs_after_a_refused_move(site, holder):
    begin, end = HOLDERS[holder]
    site.install("db.service", SLEEPS)
    await site.serve("--unit db.service")
    site.n1.sh(f"mkdir {MOUNT}/app {MOUNT}/w; {begin}")
    assert "in use" in await site.refused("volume move db n2")
    await site.reaches("serving", "n1")
    assert site.n1.shown("db.service") == "active"
    site.n1.sh(end)
    await site.run("volume move db n2")


@pytest.mark.long
@pytest.mark.parametrize("holder", ["bind", "shell"])
@story
async def test_the_service_runs_after_a_refused_detach(site, holder):
    site.install("db.service", SLEEPS)
    await site.serve("--unit db.service")
    site.n1.sh(f"mkdir {MOUNT}/app; {HOLDERS[holder][0]}")
    assert "in use" in await site.refused("volume detach db")
    await site.reaches("serving", "n1")


@pytest.mark.long
@story
async def test_a_change_that_needs_an_unmount_interrupts_the_service_only_once(site):
    site.n1.add_accounts(db=4001)
    site.install("db.service", SLEEPS)
    await site.serve("--unit db.service")
    with site.n1.shell_in(MOUNT):
        assert "busy" in await site.refused("volume serve db --mount --owner db")
        pid = site.n1.shown("db.service", "MainPID")
        await asyncio.sleep(130)
        assert site.n1.shown("db.service", "MainPID") == pid != "0"
    await site.reaches("serving", "n1")
    assert site.n1.sh(f"stat -c %U {MOUNT}") == "db"


@story
async def test_mounts_that_a_unit_leaves_behind_do_not_prevent_a_move(site):
    site.install("db.service", LEAVES_MOUNTS)
    await site.serve("--unit db.service")
    await site.run("volume move db n2")
    assert MOUNT not in site.n1.sh("cat /proc/mounts")


@pytest.mark.long
@pytest.mark.parametrize("holder", ["bind", "shell"])
@story
async def test_a_refused_move_keeps_the_mounts_below_the_volume(site, holder):
    site.install("db.service", SLEEPS)
    await site.serve("--unit db.service")
    site.n1.sh(f"mkdir {MOUNT}/app {MOUNT}/tmp; mount -t tmpfs none {MOUNT}/tmp")
    site.n1.sh(f"touch {MOUNT}/tmp/kept; {HOLDERS[holder][0]}")
    await site.refused("volume move db n2")
    await site.reaches("serving", "n1")
    assert site.n1.sh(f"ls {MOUNT}/tmp") == "kept"


@story
async def test_a_fenced_head_keeps_no_mount_of_the_volume(site):
    site.install("db.service", f"{LEAVES_MOUNTS}\nExecStartPre={BIND}")
    await site.serve("--unit db.service")
    site.n1.sh(f"mount -o bind,private,X-mount.mkdir {MOUNT} /home/old")
    site.n1.sh("mount -t tmpfs other /home/old")
    await site.run("volume failover db n2")
    await site.reaches("serving", "n2")
    await site.until("n1 has stopped", 60, lambda: not site.world.hosts["n1"].kernel.served)
    mounts = site.n1.sh("cat /proc/mounts")
    assert (MOUNT in mounts, "/var/lib/app" in mounts) == (False, False)
    assert "other /home/old" in mounts


@pytest.mark.long
@story
async def test_a_service_that_cannot_start_for_lack_of_space_is_grown(site):
    """With XFS, because growing ext4 needs CAP_SYS_RESOURCE, which containers often lack."""
    require_program("mkfs.xfs", "xfsprogs")
    site.install("db.service", f"{SLEEPS}\nExecStartPre=fallocate -l 300M {MOUNT}/log")
    await site.create("320M", mkfs="mkfs.xfs -q {}")
    await site.refused("volume serve db --mount --unit db.service")
    await site.run("volume grow db 640M")
    await site.reaches("serving", "n1")


@pytest.mark.long
@story
async def test_a_small_btrfs_is_served_and_grown(site):
    require_program("mkfs.btrfs", "btrfs-progs")
    await site.create("128M", mkfs="mkfs.btrfs -q {}")
    await site.run("volume serve db --mount")
    await site.run("volume grow db 512M")
    await asyncio.sleep(5)
    assert int(site.n1.sh(f"df -m --output=size {MOUNT}").split()[1]) > 500


@pytest.mark.long
@pytest.mark.parametrize("command", ["failover", "move"])
@story
async def test_a_file_system_that_has_replaced_the_volume_stays_mounted(site, command):
    await site.serve()
    site.n1.sh("mount -t tmpfs -o X-mount.mkdir disk /home/disk; touch /home/disk/kept")
    site.n1.sh(f"umount {MOUNT}; mount --bind /home/disk {MOUNT}")
    await site.run(f"volume {command} db n2")
    await site.until("n1 has stopped", 60, lambda: not site.world.hosts["n1"].kernel.served)
    site.n1.sh(f"ls /home/disk/kept {MOUNT}/kept")


@pytest.mark.long
@story
async def test_a_file_system_that_covers_the_volume_keeps_its_other_mounts(site):
    await site.serve()
    site.n1.sh("mount -t tmpfs -o X-mount.mkdir disk /home/disk; touch /home/disk/kept")
    site.n1.sh(f"mount --bind /home/disk {MOUNT}")
    await site.run("volume failover db n2")
    await site.until("n1 has stopped", 60, lambda: not site.world.hosts["n1"].kernel.served)
    assert MOUNT not in site.n1.sh("ls /home/disk/kept; cat /proc/mounts")


@pytest.mark.long
@pytest.mark.parametrize("kind", ["shared", "slave"])
@story
async def test_a_propagated_copy_of_the_mount_does_not_prevent_a_move(site, kind):
    site.install("db.service", LEAVES_MOUNTS)
    site.n1.sh(f"mount -o bind,X-mount.mkdir /srv /home/srv; mount --make-{kind} /home/srv")
    await site.serve("--unit db.service")
    site.n1.sh("mountpoint /home/srv/vastsky/db")
    await site.run("volume move db n2")
    assert "vastsky/db" not in site.n1.sh("cat /proc/mounts")
