"""A saturated remote disk and a storage host's power cut, beside DRBD, with vastskyd running."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from tools.bench import partners
from tools.bench.partners import HEAD, OURS, SIZE_MIB, SPARE, STORE
from tools.bench.rounds import interleave, ratios, spread
from tools.cluster import load
from tools.cluster.cluster import Cluster
from tools.cluster.hosts import Hosts
from tools.lab.download import download
from tools.lab.guest import Disk
from tools.lab.lab import Lab
from vastskyd.model.units import MIB

_RUN_S = 30


def _saturated_disk(cluster: Cluster, devices: dict[str, str], rounds: int) -> None:
    for disk in (OURS, SPARE):
        load.make_hard_disk(cluster[STORE], disk)
    jobs = {name: partial(load.saturate, cluster[HEAD], devices[name], _RUN_S) for name in devices}
    before = load.connections(cluster[HEAD])
    ours, theirs = interleave(jobs, rounds).values()
    cut, dropped = before - load.connections(cluster[HEAD]), load.dropped_legs(cluster)
    print(f"saturated disk: {len(dropped)} legs dropped, {len(cut)} of {len(before)} paths cut")
    for index, what in enumerate(("IOPS", "longest write in seconds")):
        one, other = [run[index] for run in ours], [run[index] for run in theirs]
        ratio = spread(ratios(one, other))
        print(f"  {what}: {spread(one, 1)}; DRBD {spread(other, 1)}; ratio {ratio}")


def _power_cut(cluster: Cluster, devices: dict[str, str]) -> None:
    running = [load.begin_writing(cluster[HEAD], [each], _RUN_S, 20) for each in devices.values()]
    cluster[STORE].kill()
    ours, theirs = (load.writes_of(each.result()).longest_s for each in running)
    print(f"power cut: longest write {ours:.1f} s; DRBD {theirs:.1f} s; ratio {ours / theirs:.2f}")


def run(debs: Sequence[Path], build: Path, rounds: int, encryption: str) -> None:
    disks = [Disk(OURS, 3 * SIZE_MIB * MIB), Disk(SPARE, SIZE_MIB * MIB)]
    drbd_utils = download("drbd-utils", build)
    with Lab() as lab:
        partners.start(lab, debs, {HEAD: disks, STORE: disks}, encryption)
        cluster, head = Cluster(lab, Hosts(lab, heads=(HEAD,), stores=(STORE,))), lab[HEAD]
        partners.create(head, "whole", "--copies 2")
        load.create_segmented(head, "segmented")
        drbd = {"DRBD": partners.drbd(lab, drbd_utils)}
        # Before the exports exist, because it selects their threads.
        lab[STORE].run(f"echo 1 > {load.queue_of(lab[STORE], OURS)}/rotational")
        _saturated_disk(cluster, {"ours": partners.attach(head, "segmented")} | drbd, rounds)
        cluster.ctl("volume detach segmented", 300)
        _power_cut(cluster, {"ours": partners.attach(head, "whole")} | drbd)
