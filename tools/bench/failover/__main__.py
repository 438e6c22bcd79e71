"""Compares Vastsky with DRBD and Pacemaker: the time until mounted file systems, each with an
address, accept writes on another host, after a power cut and in a planned move.

Each run has new hosts, and the candidates alternate. Use an otherwise idle machine.
"""

import argparse
from functools import partial
from pathlib import Path

from tools.bench.failover import exports, pacemaker, protocols, vastsky
from tools.bench.failover.layouts import FILE_SYSTEMS_MAX, LAYOUTS
from tools.bench.failover.measurement import Start, measure
from tools.bench.failover.results import comparison_lines
from tools.bench.rounds import interleave

PACEMAKER, VASTSKY = "Pacemaker", "Vastsky"


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./run bench --failover", description=__doc__)
    parser.add_argument("--deb", type=Path, nargs="+", default=())
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--file-systems", type=int, nargs="+", default=[1, 16], metavar="N")
    parser.add_argument(
        "--layout", choices=list(LAYOUTS), default="leader", help="the host that loses power"
    )
    parser.add_argument("--only", choices=[PACEMAKER, VASTSKY])
    parser.add_argument(
        "--protocols",
        action="store_true",
        help="instead compare the pauses of NFS and S3 clients with the previous release",
    )
    parser.add_argument(
        "--exports",
        action="store_true",
        help="instead compare a share that has eight exports with eight separate shares",
    )
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    if not all(1 <= count <= FILE_SYSTEMS_MAX for count in options.file_systems):
        parser.error(f"--file-systems must be between 1 and {FILE_SYSTEMS_MAX}")
    return options


def main() -> int:
    options = parse_arguments()
    if options.protocols:
        protocols.compare(options.deb, options.rounds)
        return 0
    if options.exports:
        exports.compare(options.deb, options.rounds)
        return 0
    layout = LAYOUTS[options.layout]
    starts: dict[str, Start] = {
        PACEMAKER: pacemaker.start,
        VASTSKY: partial(vastsky.start, options.deb),
    }
    names = [options.only] if options.only else list(starts)
    for count in options.file_systems:
        print(f"== {layout.title}; file systems: {count}", flush=True)
        runs = {name: partial(measure, name, starts[name], layout, count) for name in names}
        lines = comparison_lines(interleave(runs, options.rounds))
        print(f"-- median (range) of {options.rounds} rounds", *lines, sep="\n", flush=True)
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
