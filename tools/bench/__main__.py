"""Measures write throughput during a rebuild, relative to the same hosts without one. The options
select other benchmarks.

The workload is sequential writes, each flushed. The two measurements alternate on the same hosts.
Only the ratio is meaningful, because the hosts are emulated.
"""

import argparse
import statistics
import time
from collections.abc import Callable
from pathlib import Path

from tools.bench import (
    ceph,
    control,
    copies,
    data_path,
    filters,
    lists,
    parity,
    partners,
    rebuild,
    scale,
    shared,
    shares,
    snapshots,
    stress,
)
from tools.bench.comparison import Disks
from tools.bench.jobs import RUN_S, Job, all_jobs, batched_writes, writing
from tools.cluster.cluster import Cluster, Writer, eventually, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.lab.lab import Lab
from vastskyd.model.api import views
from vastskyd.model.cluster.records import Encryption

SIZE_MIB = 72
LOOK_S = 12.0
ROUNDS = 3
RATES_KIB_S = (1024, 4096)
"""What a rebuild may do at most while it is measured."""


def rate(writer: Writer, seconds: float, going_on: Callable[[], bool]) -> float:
    """Blocks a second; `going_on` is asked at the end: what was measured must have lasted."""
    begun, before = time.monotonic(), writer.count()
    time.sleep(seconds)
    done = (writer.count() - before) / (time.monotonic() - begun)
    if not going_on():
        raise SystemExit("the rebuild finished before it was measured; choose a lower rate")
    return done


def rebuilding(cluster: Cluster) -> bool:
    jobs = cluster.hosts.look(views.JobList, "ListJobs").jobs
    return any(job.kind == "rebuild" and job.state == "running" for job in jobs)


def one_round(cluster: Cluster, writer: Writer, rate_kib_s: int) -> float:
    """Writes while a copy is rebuilt at that rate, by writes while all is well."""
    cluster.healthy("bench")
    alone = rate(writer, LOOK_S, lambda: True)
    cluster.put_settings(f"[rebuild]\nrate_min_kib_s = 0\nrate_max_kib_s = {rate_kib_s}\n")
    node, disk = cluster.leg_disks("bench")[0]
    cluster[node].unplug_disk(disk)
    eventually("the rebuild begins", lambda: rebuilding(cluster), 60)
    shared = rate(writer, LOOK_S, lambda: rebuilding(cluster))
    cluster.put_settings("")  # the rest as fast as it can
    cluster.healthy("bench", limit_s=300)
    cluster[node].plug_disk(disk)
    eventually("the disk is used again", lambda: cluster.disk_of(node, disk).state == "online", 60)
    return shared / alone


def chosen_jobs(options: argparse.Namespace) -> dict[str, Job]:
    jobs = batched_writes(options.seconds) | all_jobs(options.seconds)
    # Reads come last, or md would clean its bitmap between the short runs that write.
    return writing(jobs) | ({} if options.writes else jobs)


def partners_plan(options: argparse.Namespace) -> partners.Plan:
    extra = {f"extra{number}": how for number, how in enumerate(options.extra, 1)}
    return partners.Plan(
        twice=partners.TWICE | extra,
        jobs=chosen_jobs(options),
        rounds=options.rounds,
        disks=options.disks,
        warm=options.warm,
        encryption=Encryption(options.encryption),
        pgbench_s=2 * options.seconds * options.pgbench,
        has_wireguard=options.wireguard,
    )


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.bench", description=__doc__)
    parser.add_argument("--deb", type=Path, nargs="+", default=())
    parser.add_argument("--rounds", type=int, default=ROUNDS)
    parser.add_argument("--data", action="store_true", help="two copies compared with one")
    parser.add_argument(
        "--encryption", choices=["tls", "none"], help="default: tls with --partners, otherwise none"
    )
    parser.add_argument("--partners", action="store_true", help="each transport, and DRBD")
    parser.add_argument(
        "--disks",
        type=Disks,
        choices=list(Disks),
        nargs="+",
        default=list(Disks),
        help="with --data or --partners: only these kinds of disk",
    )
    parser.add_argument(
        "--extra",
        action="append",
        default=[],
        metavar="OPTIONS",
        help="with --data or --partners: also measure a volume with two copies and these options"
        " of `volume create`, as in --extra='--transport iscsi'",
    )
    parser.add_argument(
        "--seconds", type=int, help="with --partners, --copies or --filters: for each run"
    )
    parser.add_argument(
        "--writes", action="store_true", help="with --partners: only writes, and only beside DRBD"
    )
    parser.add_argument(
        "--warm", action="store_true", help="with --partners: steady state on throttled disks"
    )
    parser.add_argument(
        "--stress", action="store_true", help="with --partners: only saturation and a power cut"
    )
    parser.add_argument("--pgbench", action="store_true", help="with --partners: PostgreSQL too")
    parser.add_argument("--ceph", action="store_true", help="with --partners: Ceph, not DRBD")
    parser.add_argument(
        "--wireguard", action="store_true", help="with --partners: DRBD through WireGuard"
    )
    parser.add_argument("--copies", action="store_true", help="three replicas compared with two")
    parser.add_argument("--rebuild", action="store_true", help="rebuild rate after a disk loss")
    parser.add_argument("--parity", action="store_true", help="raid5, raid1 and md built by hand")
    parser.add_argument("--control", action="store_true", help="create, attach, detach, delete")
    parser.add_argument("--snapshots", action="store_true", help="snapshot write amplification")
    parser.add_argument("--shares", action="store_true", help="NFS and SMB throughput")
    parser.add_argument("--shared", action="store_true", help="shared volumes, and hand-overs")
    parser.add_argument("--filters", action="store_true", help="the cost of an alignment filter")
    parser.add_argument("--scale", action="store_true", help="manager load in a large cluster")
    parser.add_argument("--volumes", type=int, default=10_000, help="with --scale")
    parser.add_argument("--nodes", type=int, default=100, help="with --scale")
    options = parser.parse_args()
    if options.ceph and (not options.partners or options.encryption == "none"):
        parser.error("--ceph needs --partners and encryption")
    options.seconds = options.seconds or (ceph.RUN_S if options.ceph else RUN_S)
    options.encryption = options.encryption or ("tls" if options.partners else "none")
    return options


def writes_during_rebuild(options: argparse.Namespace) -> None:
    with Lab() as lab:
        cluster = make_cluster(lab, options.deb, deviations=for_benchmark())
        with cluster.new_volume("bench", SIZE_MIB, "head2") as device:
            writer = Writer(cluster["head2"], device, "bench").begin()
            writer.goes_on(50)
            for limit in RATES_KIB_S:
                ratios = [one_round(cluster, writer, limit) for _ in range(options.rounds)]
                each = ", ".join(f"{ratio:.2f}" for ratio in ratios)
                print(
                    f"writes during a rebuild (at most {limit / 1024:g} MiB/s), relative to none:"
                    f" {statistics.median(ratios):.2f} ({each})",
                    flush=True,
                )
            writer.end()
            writer.verify()


def main() -> int:
    options = parse_arguments()
    if options.scale:
        scale.run(options.volumes, options.nodes)
        lists.run()
        lists.run_services(options.volumes, options.nodes)
    elif options.data:
        bench = data_path.Bench(options.deb, options.rounds, options.encryption, options.extra)
        bench.run(options.disks)
    elif options.copies:
        copies.run(options.deb, options.rounds, chosen_jobs(options))
    elif options.rebuild:
        rebuild.run(options.deb)
    elif options.parity:
        parity.run(options.deb, options.rounds, Path("build"))
    elif options.control:
        control.run(options.deb, options.rounds, Path("build"))
    elif options.snapshots:
        snapshots.run(options.deb, options.encryption)
    elif options.shared:
        shared.run(options.deb, options.rounds, options.encryption)
    elif options.filters:
        filters.run(options.deb, options.rounds, options.seconds)
    elif options.shares:
        shares.run(options.deb, options.rounds)
    elif options.ceph:
        ceph.run(options.deb, options.rounds, options.seconds)
    elif options.partners:
        if not options.stress:
            partners.run(options.deb, Path("build"), partners_plan(options))
        if options.stress or options.disks == list(Disks):
            stress.run(options.deb, Path("build"), options.rounds, options.encryption)
    else:
        writes_during_rebuild(options)
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
