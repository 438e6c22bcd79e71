"""A head's operating system: real systemd with the packaged units, booted as in a container.

It has its own accounts, units, /srv, /var and /home, which survive a reboot. The rest of this
machine's root file system is read-only there, and so are /sys and /proc/sys.
"""

import fcntl
import os
import stat
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.requirements import CAP_SYS_ADMIN, require_capability, require_program
from tests.units.unit_fixtures import UNITS
from tests.waiting import HANG_LIMIT_S, block_until
from vastskyd.kernel.subprocesses import ENVIRONMENT
from vastskyd.services.units.unit_properties import SOCKET

# systemd refuses connections to its own socket from outside its PID namespace.
RELAY = "/run/relay"
_CGROUP = "mount -t tmpfs none /sys/fs/cgroup; mount -t cgroup2 none /sys/fs/cgroup"
# Runs its arguments in a new cgroup until standard input ends, as it also does when pytest dies.
_SUPERVISE = f"""{_CGROUP}
own=$(mktemp -d /sys/fs/cgroup/vastsky-story-XXXXXX)
sh -c 'echo $$ >"$0/cgroup.procs" && exec "$@"' "$own" "$@" </dev/null &
exec >/dev/null
cat
echo 1 >"$own/cgroup.kill"
for _ in $(seq 6000); do
    ! find "$own" -depth -type d -delete 2>/dev/null || exit 0
    sleep 0.01
done
exit 1"""
_BOOT = f"""cd "$1"
mount -t tmpfs none /run
mkdir -p /run/etc/upper /run/etc/work /run/dev /run/gates /run/packaged
cp -r "$2"/. base/. /run/packaged
mount -t overlay -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work none /etc
mount -t tmpfs -o mode=755 none /run/dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /run/dev
for path in etc/passwd etc/group etc/systemd/system home srv var; do
    mount --no-canonicalize --bind "./$path" "/$path"
done
cd /
mount --rbind /run/dev /dev
mount -t tmpfs none /tmp
{_CGROUP}
mount --bind /proc/sys /proc/sys
for path in / /sys /proc/sys; do mount -o remount,bind,ro "$path"; done
mount --make-rshared /
systemd-socket-activate -l {RELAY} /lib/systemd/systemd-socket-proxyd {SOCKET} >/dev/null 2>&1 &
echo ready
export container=story SYSTEMD_GENERATOR_PATH=/run/none
SYSTEMD_UNIT_PATH=/run/systemd/system.control:/etc/systemd/system:/run/systemd/system
export SYSTEMD_UNIT_PATH=$SYSTEMD_UNIT_PATH:/run/packaged
exec /lib/systemd/systemd --log-target=null --show-status=no --unit=story.target >/dev/null"""
_BASE_UNITS = {
    **dict.fromkeys(("story", "sysinit", "basic", "sockets", "shutdown"), "[Unit]"),
    # Retries take no real time. There is no journal.
    "service.d/story.conf": """[Unit]
        StartLimitIntervalSec=0
        [Service]
        StandardOutput=append:/var/log/units""",
    "vastsky-mount@.service.d/story.conf": "[Service]\nDeviceAllow=block-loop rw",
}
_DIRECTORIES = ("etc/systemd/system", "home", "srv", "var/lib", "var/log", "var/tmp")
_NAMESPACES = ("--mount", "--net", "--uts", "--ipc", "--pid")


def gate(unit: str) -> str:
    """Returns a command for the unit that waits while `Head.closed_gate` is in effect."""
    return f"flock /run/gates/{unit}.waiting flock /run/gates/{unit} true"


class Head:
    """`disk` is the directory of this machine that holds its own files."""

    def __init__(self, disk: Path) -> None:
        require_capability(CAP_SYS_ADMIN, "boot systemd")
        require_program("systemctl", "systemd")
        require_program("pgrep", "procps")
        self.disk = disk
        self._pid, self._power = 0, ExitStack()
        self._closed_gates: set[str] = set()
        for name in _DIRECTORIES:
            (disk / name).mkdir(parents=True)
        (disk / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
        (disk / "etc/group").write_text("root:x:0:\n")
        for name, text in _BASE_UNITS.items():
            _write(disk / "base" / (name if "." in name else f"{name}.target"), text)

    def _boot(self) -> None:
        inner = ("unshare", "--cgroup", *_NAMESPACES, "--fork", "--mount-proc", "sh", "-ec", _BOOT)
        outer = ("unshare", "--cgroup", "--mount", "sh", "-ec", _SUPERVISE)
        supervisor = subprocess.Popen(
            [*outer, "sh", *inner, "sh", self.disk, UNITS], env=ENVIRONMENT,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True,
        )  # fmt: skip
        self._power.enter_context(supervisor)
        assert supervisor.stdout.readline() == b"ready\n"
        unshare = subprocess.check_output(["pgrep", "--parent", str(supervisor.pid), "unshare"])
        self._pid = int(subprocess.check_output(["pgrep", "--parent", unshare.strip()]))
        self.wait_for('[ "$(systemctl is-system-running)" = running ]')

    def power_off(self) -> None:
        """Kills all its processes. The next use boots it again."""
        self._pid = 0
        self._power.close()

    def unseal(self) -> None:
        """Lets this machine delete the head's files."""
        tops = (self.disk / each for each in ("srv", "var", "home"))
        subprocess.run(["chattr", "-f", "-R", "-i", *tops], check=False)

    @property
    def is_booted(self) -> bool:
        return bool(self._pid)

    @property
    def pid(self) -> int:
        if not self._pid:
            self._boot()
        return self._pid

    def path(self, inside: str) -> Path:
        """Returns the test's path to a file. Absolute links lead out of the head."""
        return Path(f"/proc/{self.pid}/root{inside}")

    def start(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen(
            ["nsenter", f"--target={self.pid}", *_NAMESPACES, *words], env=ENVIRONMENT,
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
            start_new_session=True,
        )  # fmt: skip

    def _run(self, script: str) -> tuple[int, str, str]:
        process = self.start("bash", "-ec", script)
        output, errors = process.communicate(timeout=HANG_LIMIT_S)
        return process.returncode, output, errors

    def sh(self, script: str) -> str:
        """Returns the output of a script that must succeed."""
        status, output, errors = self._run(script)
        assert status == 0, f"{script}: {output}{errors}"
        return output.strip()

    def succeeds(self, script: str) -> bool:
        return self._run(script)[0] == 0

    def wait_for(self, script: str) -> None:
        """Waits in real time, while the cluster's time stands still."""
        block_until(lambda: self.succeeds(script), script)

    def add_accounts(self, **ids: int) -> None:
        """Adds users, each with a group of the same name and number."""
        for file, line in (("passwd", "{0}:x:{1}:{1}::/:/bin/sh\n"), ("group", "{0}:x:{1}:\n")):
            with (self.disk / "etc" / file).open("a") as table:
                table.writelines(line.format(*each) for each in ids.items())

    def install(self, name: str, text: str) -> None:
        """Installs a unit or a drop-in."""
        _write(self.disk / "etc/systemd/system" / name, text)
        if self.is_booted:
            self.sh("systemctl daemon-reload")

    def add_device(self, device: str) -> None:
        self.path(device).unlink(missing_ok=True)
        os.mknod(self.path(device), stat.S_IFBLK | 0o600, Path(device).stat().st_rdev)

    def shown(self, unit: str, name: str = "ActiveState") -> str:
        return self.sh(f"systemctl show --value --property={name} {unit}")

    def log(self) -> str:
        """Returns the output of all its units."""
        path = self.disk / "var/log/units"
        return path.read_text(errors="replace") if path.exists() else ""

    @contextmanager
    def shell_in(self, directory: str) -> Iterator[None]:
        """Runs a program that has this working directory."""
        script = f"cd {directory}; sleep infinity >/dev/null 2>&1 & echo $!"
        pid = self.sh(script)
        yield
        self.sh(f"kill {pid}")
        self.wait_for(f"! readlink /proc/{pid}/cwd")

    @contextmanager
    def closed_gate(self, unit: str) -> Iterator[None]:
        """Blocks the unit's `gate`. The cluster's time passes while a job waits for it."""
        with self.path(f"/run/gates/{unit}").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            self.sh(f"install -m 666 /dev/null /run/gates/{unit}.waiting")
            self._closed_gates.add(unit)
            try:
                yield
            finally:
                self._closed_gates.remove(unit)

    def waits_at_gate(self, unit: str) -> bool:
        if unit not in self._closed_gates or not self.is_booted:
            return False
        with self.path(f"/run/gates/{unit}.waiting").open("a") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return True
        return False


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("".join(f"{line.strip()}\n" for line in text.splitlines()))
