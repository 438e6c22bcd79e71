"""`./run ui`: the Cockpit page over a simulated cluster, with fault commands on standard input."""

import argparse
import asyncio
import contextlib
import signal
import sys
import tempfile
from functools import partial
from pathlib import Path

from tools.ui.stage import keep_session_open, stage
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.cluster import LiveCluster
from vastskyd.simulator.live.host import SimulatedHost

PORT = 9099
HELP = f"{hardware.usage(prefix='')}\n  quit            exit (or press Ctrl-D)"
LOAD_S = 86_400.0
ALIASES = {"cut": "poweroff", "on": "poweron", "new": "add"}


async def create_examples(cluster: LiveCluster) -> None:
    for name, size, copies in (("data", 10 * GIB, 2), ("web", 2 * GIB, 2), ("scratch", GIB, 1)):
        await cluster.run_job(requests.CreateVolume(name=name, size_bytes=size, copies=copies))
    for name, head in (("data", "host1"), ("web", "host3")):
        await cluster.run_job(requests.AttachVolume(volume=name, head=NodeId(head)))


def read_commands(host: SimulatedHost) -> None:
    for line in sys.stdin:
        name, *arguments = line.split() or ["help"]
        if name == "quit":
            return
        words = [ALIASES.get(name, name), *arguments]
        try:
            print(host.do(partial(hardware.execute, words=words, prefix="")), flush=True)
        except VastskyError as error:
            print(describe(error), flush=True)


def describe(error: VastskyError) -> str:
    return error.message + (f"\nhint: {error.hint}" if error.hint else "")


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="./run ui",
        description=__doc__,
        epilog=HELP,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--port", type=int, default=PORT, help="on 127.0.0.1 (%(default)s)")
    parser.add_argument("--alone", action="store_true", help="start with a host in no cluster")
    options = parser.parse_args()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    with (
        contextlib.suppress(KeyboardInterrupt),
        tempfile.TemporaryDirectory(prefix="vastsky-ui-") as folder,
        SimulatedHost(founded=not options.alone).running() as host,
        stage(host, Path(folder), options.port) as shown,
        keep_session_open(shown.url),
    ):
        print(f"{shown.url}/vastsky\n{HELP}")
        print("Anyone who can reach this local port gets a session as your user.", flush=True)
        if not options.alone:
            host.do(create_examples)
            load = partial(hardware.generate_load, volume="data", for_s=LOAD_S)
            _load = host.do(lambda cluster: asyncio.ensure_future(load(cluster)))
        read_commands(host)


if __name__ == "__main__":
    try:
        main()
    except VastskyError as failure:
        sys.exit(describe(failure))
