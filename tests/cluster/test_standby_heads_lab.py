"""`status` names a faulty standby head, and a move passes it over."""

from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tools.cluster.cluster import Cluster, eventually
from tools.cluster.shares import ADDRESS, wait_until_served

pytestmark = pytest.mark.lab

HEAD, FIRST, SECOND = "head2", "store3", "head1"
STORES = ("store1", "store2")
UNIT_FILE = "/run/systemd/system/web.service"
UNIT = b"""\
[Service]
ExecStartPre=sh -c 'echo %H >>${VASTSKY_MOUNT}/heads && sync ${VASTSKY_MOUNT}/heads'
ExecStart=busybox httpd -f -p 8080 -h ${VASTSKY_MOUNT}
"""
ALLOWED_FILE = "/etc/vastsky/vastskyd.toml.d/serve.toml"
RELOAD = "systemctl daemon-reload && systemctl reload vastskyd"
SERVE = f"volume serve site --mount --mkfs --unit web.service --address {ADDRESS}/24"
FETCH = f"busybox wget -qO- http://{ADDRESS}:8080/heads"
BLOCK = """\
nft add table inet cut && nft 'add chain inet cut in {{ type filter hook input priority 0; }}' &&
nft 'add rule inet cut in ip saddr {{ {} }} tcp dport 10810-10899 drop'
"""


@pytest.fixture
def undo(cluster: Cluster, empty: None) -> Iterator[ExitStack]:
    """Provides three heads with the unit."""
    with ExitStack() as stack:
        cluster.ctl(f"node set {FIRST} --role storage,head", 120)
        stack.callback(cluster.ctl, f"node set {FIRST} --role storage,manager", 120)
        for name in (HEAD, FIRST, SECOND):
            cluster[name].put(UNIT_FILE, UNIT)
            cluster[name].put(ALLOWED_FILE, b'[serve]\nunits = ["web.service"]\n')
            cluster[name].run(RELOAD, 60)
            stack.callback(cluster[name].run, f"rm -f {UNIT_FILE} {ALLOWED_FILE}; {RELOAD}", 60)
        stack.callback(cluster.delete_all)
        yield stack


def serve(cluster: Cluster) -> None:
    cluster.ctl(f"volume create site 32M --standby {FIRST} --standby {SECOND} --attach {HEAD}", 120)
    eventually("the heads allow the unit", lambda: cluster.ctl(f"{SERVE} --dry-run"), 30)
    cluster.ctl(SERVE, 180)


def heads_in_page(cluster: Cluster, head: str) -> list[str]:
    """Waits until `head` answers, and returns the heads on which the service has started."""
    wait_until_served(cluster, "site", head)
    return eventually("it answers", lambda: cluster[STORES[0]].run(FETCH).stdout, 30).split()


@pytest.mark.parametrize("fault", ["unit", "port"])
def test_the_service_runs_on_the_second_standby_head(
    cluster: Cluster, undo: ExitStack, fault: str
) -> None:
    def unready() -> dict[str, str]:
        problems = cluster.hosts.status().worst_problems
        return {each.subject: each.message for each in problems if each.kind == "standby-unready"}

    serve(cluster)
    if fault == "unit":
        cluster[FIRST].run(f"rm {UNIT_FILE} && systemctl daemon-reload", 60)
    else:
        for name in STORES:
            cluster[name].run(BLOCK.format(", ".join(map(cluster[FIRST].address, "AB"))), 60)
            undo.callback(cluster[name].run, "nft delete table inet cut", 60)
    found = eventually("status names the obstacle", unready, 120)
    assert list(found) == [FIRST], found
    assert {"unit": "lacks the unit web.service", "port": "port is blocked"}[fault] in found[FIRST]

    cluster[HEAD].kill()
    undo.callback(cluster.online)
    undo.callback(cluster.power_on, HEAD)
    assert heads_in_page(cluster, SECOND) == [HEAD, SECOND]


def fail_at_start(cluster: Cluster, settings: bytes) -> None:
    """Breaks the first standby head's unit in a way that no check finds beforehand."""
    cluster[FIRST].put(UNIT_FILE, b"[Service]\nExecStart=sh -c 'sleep 2; exit 1'\n" + settings)
    cluster[FIRST].run("systemctl daemon-reload", 60)


@pytest.mark.parametrize("settings", [b"", b"Restart=always\n"], ids=["simple", "restarted"])
def test_a_failed_move_returns(cluster: Cluster, undo: ExitStack, settings: bytes) -> None:
    serve(cluster)
    fail_at_start(cluster, settings)
    result = cluster[SECOND].run(f"vastskyctl volume move site {FIRST}", 300, check=False)
    assert f"does not run on {FIRST}" in result.stderr, result
    assert f"{HEAD} is tried again" in result.stderr
    assert heads_in_page(cluster, HEAD) == [HEAD, HEAD]
    cluster.ctl(f"volume move site {HEAD}", 60)  # waits for the end of the return
    cluster.ctl(f"volume move site {SECOND}", 180)
    assert cluster[STORES[0]].run(FETCH).stdout.split() == [HEAD, HEAD, SECOND]


def test_a_lost_link_moves_the_service_past_a_failing_head(
    cluster: Cluster, undo: ExitStack
) -> None:
    serve(cluster)
    fail_at_start(cluster, b"Type=notify\n")
    cluster[HEAD].run("ip link set eth0 down")  # User Mode Linux cannot lose a carrier
    undo.callback(cluster[HEAD].run, "ip link set eth0 up")
    eventually("the service leaves", lambda: cluster.volume("site").head != HEAD, 120)
    assert heads_in_page(cluster, SECOND) == [HEAD, SECOND]
