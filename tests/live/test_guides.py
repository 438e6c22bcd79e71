"""Runs the commands in the guides' code blocks, in the simulator that its reference recommends,
and compares their output."""

import re
import shlex
from pathlib import Path

import pytest

from tests.cli.conftest import runner
from tests.model.join_fixtures import TEXT
from tests.requirements import require_program
from vastskyd.cli.main import main
from vastskyd.model.api import views
from vastskyd.model.units import parse_size
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.live.cluster import LiveCluster, shape_of
from vastskyd.simulator.live.loop import fast_forward
from vastskyd.simulator.live.session import open_session

DOCS = Path(__file__).resolve().parents[2] / "docs"
# These need real hosts, devices, files, S3, damaged data, or a cluster without encryption.
NOT_SIMULATED = re.compile(
    r"^(join|report|cluster (init|backup|restore|recover)|volume (export|import)|backup extract"
    r"|volume salvage"
    r"|objects locate)|-file |--s3-|scrub .*--keep|--transport|/srv/disk|\b(ID|BACKUP)\b|\{\{"
)
STAND_INS = {
    r"(\w+):/dev/\w+": r"\1:/dev/disk/by-id/\1-0",
    r"@\d{8}-\d{6}| --fs\b": "",
    r"\$host|\$KURED_NODE_ID|\bNODE\b": "store3",
    r"pvc-0f3c2a9e-\.\.\.": "pvc-0f3c2a9e",
    r"\$n": "1",
    r"/etc/vastsky/notify": "/bin/true",
    r"^backup target add .*": r"\g<0> --generate-password --if-not-exists",
    r"^(\w+ (delete|disconnect|rollback|failover) .*)": r"\1 --yes",
}
FILES = {"docs.join": TEXT}
DATA = "volume create data 1G --attach"
NAS = "backup target add nas /mnt/nas --generate-password"
CLAIM = (
    "volume create pvc-0f3c2a9e 1G --label claim=data --label csi=ext4"
    " --label csi-request=5d41402abc4b --label namespace=shop"
)
GROUP = "volume create db 1G; volume create wal 1G --follow db"
DROP = "volume detach data; volume delete data --yes"
# What a page assumes, by the start of the first command that needs it.
ASSUMED = {
    "automation": {"cluster config": "volume create db 1G --attach;"
                   " volume serve db --mount --mkfs --address 192.0.2.110/24"},
    "backups": {"": DATA, "backup restore data data": DROP, "backup create db": GROUP},
    "disks": {"": DATA},
    "kubernetes": {"": f"{NAS}; {CLAIM}; backup create pvc-0f3c2a9e"},
    "layouts": {"": f"{DATA}; volume create vm18 1G; disk set host1-0 host2-0 host3-0 --class hdd",
                "volume create data": DROP, "volume detach": "volume attach data"},
    "objects": {"backup create": NAS},
    "security": {"snapshot create data": DATA},
    "services": {"volume serve shop": "volume create shop 1G --attach head1;"
                 " volume serve shop --mount --mkfs --owner mysql"},
    "shares": {"volume set": "snapshot create office@monday", "volume serve": DATA,
               "share adopt home": "volume create home 1G --attach; volume detach home"},
    "snapshots": {"": f"{DATA}; volume create golden 1G",
                  "snapshot create db": GROUP,
                  "volume attach": "snapshot create data@monday"},
    "volumes": {"": NAS},
}  # fmt: skip


def open_budget(cluster: LiveCluster) -> None:
    file = views.ShareOpenFile("plans/budget.xlsx", writing=True, denies_writes=True)
    hosts = cluster.world.hosts.values()
    served = ((host.kernel, each) for host in hosts for each in host.kernel.served.values())
    (share,) = (kernel.steps[each.volume] for kernel, each in served if each.name == "office")
    share.sessions = [(1, views.ShareSession("alice", "192.0.2.7", 1, (file,)))]


def delay_copies(cluster: LiveCluster) -> None:
    """An empty volume could be copied before the command returns."""

    class Plan:
        def at(self, host: str, point: str, now_s: float) -> Fault | None:
            return Fault(FaultKind.DELAY, 86400.0) if point == "dm.ensure_copy" else None

    cluster.world.plan = Plan()


# What an example assumes, and no command can set up.
INJECTED = {
    "share sessions office --path plans/budget.xlsx": open_budget,
    "volume compact data": delay_copies,
}


def examples(page: Path) -> list[tuple[str, list[str]]]:
    """Returns each command with the output that the page shows, which needs a prompt."""
    found: list[tuple[str, list[str]]] = []
    for block in re.findall(r"^ *```.*?\n(.*?)^ *```", page.read_text(), re.M | re.S):
        if re.match(r" *site\d# ", block):  # tests/backups/test_takeover.py has two clusters
            continue
        output = None
        for line in block.replace("\\\n", "").splitlines():
            prompt = re.match(r" *\w*# vastskyctl ", line)
            if output is not None and not (prompt or re.match(r" *\w+# ", line)):
                output.append(line)
                continue
            commands = re.findall(r"(?<![`\w])vastskyctl ([a-z][^#&|;<>)]*)", line)
            found += [(each.strip(), []) for each in commands]
            output = found[-1][1] if prompt else None
    return [each for each in found if not NOT_SIMULATED.search(each[0])]


def pattern_of(line: str) -> str:
    """Names of hosts and disks, IDs, times and sizes vary, and have digits."""
    line = line.replace("ad.example", "ad.test")  # the domain of FILES
    words = (r".+" if re.search(r"\d|\.\.\.", word) else re.escape(word) for word in line.split())
    return " +".join(words)


# These need commands on particular hosts. tests/sim/test_*_guide.py, test_pair.py,
# tests/node/test_reinstallation.py and the guest tests test_recipe_*_lab.py run them.
ELSEWHERE = ("recovery", "troubleshooting", "applications", "two-hosts")
PAGES = [p for p in sorted(DOCS.glob("guide/*.md")) if examples(p) and p.stem not in ELSEWHERE]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_examples_succeed(page: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("vastskyd.cli.notices.is_attended", lambda: True)
    for name, text in FILES.items():
        Path(name).write_text(text)
    reference = (DOCS / "tutorial.md").read_text()
    ((hosts, size),) = re.findall(r"--simulate --hosts (\S+) --disk-size (\S+)", reference)
    assumed, secret = dict(ASSUMED.get(page.stem, {})), "password"
    with open_session(20.0, shape=shape_of(hosts), disk_bytes=parse_size(size)) as session:
        for example, output in examples(page):
            session.host.do(lambda _: fast_forward(5.0))  # the time to type it
            if example in INJECTED:
                session.host.do(INJECTED[example])
            before = [assumed.pop(start) for start in [*assumed] if example.startswith(start)]
            typed = example
            for pattern, stand_in in STAND_INS.items():
                typed = re.sub(pattern, stand_in, typed)
            for line in ";".join([*before, typed]).split(";"):
                done = runner().invoke(main, shlex.split(line), secret, session.environment)
                assert done.exit_code == 0, f"{line}: {done.stderr}"
                secret = done.stdout if line == "cluster key create" else secret
            for line in output:
                assert re.search(pattern_of(line), done.output), f"{example}: {done.output}"
        assert not session.host.do(lambda cluster: cluster.world.failures)
    assert not assumed
