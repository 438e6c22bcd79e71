"""A unit that follows a volume behaves as it does without Vastsky."""

import asyncio

import pytest

from tests.stories.site_fixtures import MOUNT, story

BINDS = f"""[Service]
    Type=oneshot
    ExecStart=mkdir -p {MOUNT}/app /var/lib/app
    ExecStart=mount --bind {MOUNT}/app /var/lib/app
    ExecStop=umount /var/lib/app"""


def recording(directory, settings=""):
    """Returns a unit that durably appends a line to the file `starts`."""
    return f"""[Service]
        ExecStartPre=sh -ec 'echo started >>{directory}/starts; sync -f {directory}'
        ExecStart=sleep infinity
        {settings}"""


def starts(head, directory=MOUNT):
    return int(head.sh(f"wc -l <{directory}/starts"))


@story
async def test_data_behind_a_units_bind_mount_moves_and_fails_over(site):
    site.install("paths.service", BINDS)
    site.install("db.service", recording("/var/lib/app"))
    await site.serve("--unit paths.service --unit db.service")
    await site.run("volume move db n2")
    assert site.n1.sh("ls /var/lib/app") == ""
    site.power_cut("n2")
    await site.reaches("serving", "n1")
    assert starts(site.n1, f"{MOUNT}/app") == 3


@pytest.mark.default_cases("ProtectSystem=strict")
@pytest.mark.parametrize(
    "sandbox",
    [
        "ProtectSystem=strict",
        "ProtectSystem=full\nProtectHome=yes",
        "DynamicUser=yes",
        "ReadOnlyPaths=/",
        "ReadOnlyPaths=/srv",
        "BindReadOnlyPaths=/srv",
        f"TemporaryFileSystem=/srv:ro\nBindPaths={MOUNT}\nProtectSystem=strict",
        "PrivateTmp=yes",
    ],
)
@story
async def test_a_sandboxed_unit_can_write_to_the_volume(site, sandbox):
    site.install("db.service", recording(MOUNT, sandbox))
    await site.serve()
    site.n1.sh(f"chmod 777 {MOUNT}")
    await site.run("volume serve db --mount --unit db.service")
    assert starts(site.n1) == 1


@pytest.mark.long
@pytest.mark.parametrize("sandbox", ["TemporaryFileSystem=/srv", "InaccessiblePaths=/srv"])
@story
async def test_a_unit_may_see_the_volume_only_at_a_path_of_its_own(site, sandbox):
    settings = f"ProtectSystem=strict\n{sandbox}\nBindPaths={MOUNT}:/var/lib/app"
    site.install("db.service", recording("/var/lib/app", settings))
    site.n1.sh("mkdir /var/lib/app")
    await site.serve("--unit db.service")
    assert starts(site.n1) == 1


@pytest.mark.long
@story
async def test_a_sandbox_that_is_added_later_gets_access_too(site):
    site.install("db.service", recording(MOUNT))
    await site.serve("--unit db.service")
    site.n1.install("db.service.d/override.conf", "[Service]\nProtectSystem=strict")
    site.n1.sh("systemctl stop db.service")
    await asyncio.sleep(20)
    await site.reaches("serving", "n1")
    assert starts(site.n1) == 2


@story
async def test_a_oneshot_unit_runs_once_per_mount_and_knows_its_path(site):
    command = "sh -ec 'echo started >>$VASTSKY_MOUNT/starts'"
    site.install("db.service", f"[Service]\nType=oneshot\nExecStart={command}")
    await site.serve("--unit db.service")
    await asyncio.sleep(20)
    assert starts(site.n1) == 1
    await site.run("volume move db n2")
    assert starts(site.n2) == 2


@story
async def test_a_socket_stops_and_starts_with_its_unit(site):
    site.install("db.service", recording(MOUNT))
    site.install("db.socket", "[Socket]\nListenStream=/run/db\n[Install]\nWantedBy=story.target")
    for head in (site.n1, site.n2):
        head.sh("systemctl enable --now db.socket")
    await site.serve("--unit db.service")
    assert site.n1.shown("db.socket") == "active"
    await site.run("volume move db n2")
    assert (site.n1.shown("db.socket"), site.n2.shown("db.socket")) == ("inactive", "active")


@story
async def test_a_unit_that_starts_just_before_the_mount_is_restarted(site):
    """As by a timer or by a package's script, while the file system is checked."""
    site.install("db.service", f"[Service]\nWorkingDirectory={MOUNT}\nExecStart=sleep infinity")
    early = f"ExecStartPre=mkdir -p {MOUNT}\nExecStartPre=systemctl start db.service"
    site.n2.install("vastsky-mount@.service.d/early.conf", f"[Service]\n{early}")
    await site.serve("--unit db.service")
    await site.run("volume move db n2")
    site.n2.wait_for(f"test -d /proc/{site.n2.shown('db.service', 'MainPID')}/cwd/lost+found")


@pytest.mark.long
@pytest.mark.parametrize(
    ("path", "settings"),
    [
        ("/var/lib/app", "User=db\nProtectSystem=full\nProtectHome=yes"),
        ("/var/lib/app", "User=db\nProtectSystem=strict\nStateDirectory=app"),
        ("/var/lib/private/app", "DynamicUser=yes\nStateDirectory=app"),
        ("/home/app", "User=db\nProtectSystem=full"),
    ],
    ids=["mariadb", "state-directory", "dynamic-user", "home"],
)
@story(allowed_mount_points=("/var/lib/app", "/var/lib/private/app", "/home/app"))
async def test_a_sandboxed_unit_keeps_its_data_at_its_own_path(site, path, settings):
    for head, number in ((site.n1, 4001), (site.n2, 4002)):
        head.add_accounts(db=number)
        head.sh("mkdir -m 700 /var/lib/private")
    site.install("db.service", recording(path, settings))
    site.install("db.service.d/override.conf", f"[Unit]\nConditionPathIsMountPoint={path}")
    owner = "" if "DynamicUser" in settings else "--owner db"
    await site.serve(f"--mount-point {path} {owner} --unit db.service")
    site.n2.sh("systemctl restart db.service")  # as a package's upgrade does
    assert site.n2.shown("db.service") == "inactive"
    await site.run("volume move db n2")
    assert starts(site.n2, path) == 2


@pytest.mark.long
@story(allowed_mount_points=("/var/lib/app",))
async def test_a_unit_gains_no_access_to_an_applications_own_path(site):
    reads = "ProtectSystem=strict\nExecStartPre=test ! -w /var/lib/app\nExecStart=sleep infinity"
    site.install("web.service", f"[Service]\n{reads}")
    await site.serve("--mount-point /var/lib/app --unit web.service")
    assert site.n1.shown("web.service") == "active"


@pytest.mark.long
@story(allowed_mount_points=("/var/lib/app",))
async def test_the_mounts_of_a_heads_own_instance_do_not_prevent_a_move(site):
    site.n1.sh("mount -t ramfs -o X-mount.mkdir none /var/lib/app/hidden")
    mounts = "ExecStartPre=mount -t tmpfs -o X-mount.mkdir none /var/lib/app/shm"
    site.install("db.service", recording("/var/lib/app", mounts))
    await site.serve("--mount-point /var/lib/app --unit db.service")
    await site.run("volume move db n2")
    site.n1.sh("mountpoint /var/lib/app/hidden")
