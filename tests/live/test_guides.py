"""Runs the commands in the guides' code blocks, in the simulator that its reference recommends,
and compares their output."""

import re
import shlex
from pathlib import Path

import pytest

from tests.cli.conftest import runner
from tests.requirements import require_program
from vastskyd.cli.main import main
from vastskyd.model.units import parse_size
from vastskyd.simulator.live.cluster import shape_of
from vastskyd.simulator.live.loop import fast_forward
from vastskyd.simulator.live.session import open_session

DOCS = Path(__file__).resolve().parents[2] / "docs"
# These need real hosts, devices, files, S3, damaged data, or a cluster without encryption.
NOT_SIMULATED = re.compile(
    r"^(join|report|cluster (init|backup|restore|recover)|volume (export|import)|backup extract"
    r"|objects locate)|-file |--s3-|scrub .*--keep|--transport|/srv/disk|\b(ID|BACKUP)\b|\{\{"
)
STAND_INS = {
    r"(\w+):/dev/\w+": r"\1:/dev/disk/by-id/\1-0",
    r"@\d{8}-\d{6}| --fs\b": "",
    r"\$host": "host3",
    r"\$n": "1",
    r"/etc/vastsky/notify": "/bin/true",
    r"^backup target add .*": r"\g<0> --generate-password --if-not-exists",
    r"^(\w+ (delete|rollback|failover) .*)": r"\1 --yes",
}
DATA = "volume create data 1G --attach"
NAS = "backup target add nas /mnt/nas --generate-password"
DROP = "volume detach data; volume delete data --yes"
# What a page assumes, by the start of the first command that needs it.
ASSUMED = {
    "backups": {"": DATA, "backup restore data data": DROP},
    "iscsi": {"": DATA},
    "mounting": {"": DATA},
    "objects": {"backup create": NAS},
    "parity": {"": DATA},
    "placement": {"": "volume create vm18 1G; disk set host1-0 host2-0 --class hdd"},
    "recovery": {"": DATA},
    "shares": {"share user remove": "share user add docs bob",
               "volume set": "snapshot create docs@monday"},
    "snapshots": {"": f"{DATA}; volume create golden 1G",
                  "volume attach": "snapshot create data@monday"},
    "thin-provisioning": {"volume detach": "volume attach data"},
    "volumes": {"": "volume create old 1G"},
}  # fmt: skip


def examples(page: Path) -> list[tuple[str, list[str]]]:
    """Returns each command with the output that the page shows, which needs a prompt."""
    found: list[tuple[str, list[str]]] = []
    for block in re.findall(r"^ *```.*?\n(.*?)^ *```", page.read_text(), re.M | re.S):
        output = None
        for line in block.splitlines():
            prompt = re.match(r" *\w*# vastskyctl ", line)
            if output is not None and not prompt:
                output.append(line)
                continue
            commands = re.findall(r"(?<![`\w])vastskyctl ([a-z][^#&|;<>)]*)", line)
            found += [(each.strip(), []) for each in commands]
            output = found[-1][1] if prompt else None
    return [each for each in found if not NOT_SIMULATED.search(each[0])]


def pattern_of(line: str) -> str:
    """Names of hosts and disks, IDs, times and sizes vary, and have digits."""
    words = (r".+" if re.search(r"\d|\.\.\.", word) else re.escape(word) for word in line.split())
    return " +".join(words)


# tests/backups/test_takeover.py runs the page that needs two clusters.
PAGES = [p for p in sorted(DOCS.glob("guide/*.md")) if examples(p) and p.stem != "second-site"]


@pytest.mark.long
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_examples_succeed(page: Path) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    reference = (DOCS / "reference/simulator.md").read_text()
    ((hosts, size),) = re.findall(r"--simulate --hosts (\S+) --disk-size (\S+)", reference)
    assumed, secret = dict(ASSUMED.get(page.stem, {})), "password"
    with open_session(20.0, shape=shape_of(hosts), disk_bytes=parse_size(size)) as session:
        for example, output in examples(page):
            session.host.do(lambda _: fast_forward(5.0))  # the time to type it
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
