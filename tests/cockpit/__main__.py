"""`./run ui`: the page over a simulated cluster of three hosts, which can be harmed meanwhile."""

import argparse
import contextlib
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.cockpit.simulated import SimulatedHost, add_disk
from tests.cockpit.stage import session_kept, stage
from tests.sim.cluster import SimCluster
from vastskyd.model.units import GIB
from vastskyd.simulator.kernel.disks import FAILING, FakeMedia

PORT = 9099
FURNISH_S = 300
HELP = """\
  cut host3        cuts its power; `on host3` brings it back
  pull host2-1     pulls a disk, by its serial number
  fail host2-1     has SMART report it as failing
  new host2        puts a new disk in
  quit             ends all (Ctrl-D, too)"""


def disk_of(cluster: SimCluster, serial: str) -> tuple[str, FakeMedia]:
    for host in cluster.world.hosts.values():
        for media in host.media:
            if media.serial == serial:
                return host.name, media
    raise KeyError(serial)


def pull(cluster: SimCluster, serial: str) -> None:
    host, _ = disk_of(cluster, serial)
    cluster.world.hosts[host].pull(serial)


def fail(cluster: SimCluster, serial: str) -> None:
    disk_of(cluster, serial)[1].smart = FAILING


ACTS: dict[str, Callable[[SimCluster, str], object]] = {
    "cut": lambda cluster, host: cluster.world.power_cut(host),
    "on": lambda cluster, host: cluster.power_on(host),
    "pull": pull,
    "fail": fail,
    "new": add_disk,
}


async def furnish(cluster: SimCluster) -> None:
    """Makes what there is to see."""
    await cluster.enrol_all()
    for name, size_bytes, copies in (("data", GIB, 2), ("web", GIB // 2, 2), ("scratch", GIB, 1)):
        await cluster.create(name, size_bytes, copies)
    await cluster.attach("data", "host1")
    await cluster.attach("web", "host3")


def obey(host: SimulatedHost) -> None:
    """Does what is typed, until the input ends."""
    for line in sys.stdin:
        word, _, name = line.strip().partition(" ")
        if word == "quit":
            return
        try:
            host.do(lambda cluster, act=ACTS[word], name=name: act(cluster, name))
        except (KeyError, AssertionError) as error:
            print(f"{error}\n{HELP}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="./run ui",
        description=__doc__,
        epilog=HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--port", type=int, default=PORT, help="on 127.0.0.1 (%(default)s)")
    parser.add_argument("--alone", action="store_true", help="begin with a host in no cluster")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory(prefix="vastsky-ui-") as folder,
        SimulatedHost(founded=not options.alone).running() as host,
        stage(host, Path(folder), options.port) as shown,
        session_kept(shown.url),
        contextlib.suppress(KeyboardInterrupt),
    ):
        print(f"{shown.url}/vastsky\n{HELP}", flush=True)
        print(
            "Whoever reaches this port has your session: it listens on 127.0.0.1 only.", flush=True
        )
        if not options.alone:
            host.do(furnish, FURNISH_S)
        obey(host)


if __name__ == "__main__":
    main()
