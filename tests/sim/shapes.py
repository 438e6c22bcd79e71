"""Builds simulated clusters like those of real installations: one to six hosts with all roles,
volumes up to 16 TiB, slow disks with volatile caches, and unordered addresses."""

import random
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from tests.sim import runs
from tests.sim.cluster import APART, POLICY, TOGETHER, TUNING, SimCluster
from vastskyd.manager.state.policy import Policy
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Role
from vastskyd.model.units import GIB, MIB, align_up
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator.cluster import Shape
from vastskyd.simulator.world import PLAIN_HARDWARE, Hardware

ROTATING = Hardware(zero_bytes_s=150e6, cached_heads=True, shuffled_addresses=True)
# CPU time grows with virtual time, so use this for terabytes unless the duration is the subject.
INSTANT = Hardware(zero_bytes_s=1e12, cached_heads=True, shuffled_addresses=True)

LARGE_POLICY = msgspec.structs.replace(
    POLICY,
    segment_max_bytes=Policy().segment_max_bytes,
    sync_rate_max_kib_s=1 << 30,
    attach_timeout_s=Policy().attach_timeout_s,
)
LARGE_TUNING = msgspec.structs.replace(TUNING, wipe_chunk_bytes=1024 * GIB)


def all_roles(hosts: int, disks: int = 2, managers: int = 1) -> Shape:
    """Returns the hosts n1, n2 and so on. All are heads and have disks; the first are managers."""
    roles = (Role.STORAGE, Role.HEAD)
    return {
        f"n{number}": ((Role.MANAGER, *roles) if number <= managers else roles, disks)
        for number in range(1, hosts + 1)
    }


def varied(seed: int, shape: Shape) -> tuple[Shape, Hardware]:
    """Returns the cluster of a random run. A third of the seeds have ROTATING hardware, and half of
    those with three hosts have only two."""
    rng = random.Random(f"{seed}:hardware")
    hardware = ROTATING if rng.random() < 1 / 3 else PLAIN_HARDWARE
    return (all_roles(2) if len(shape) == 3 and rng.random() < 0.5 else shape), hardware


def varied_tuning(seed: int) -> Tuning:
    """A third of the seeds zero free space, slowly enough to be still at it during the faults."""
    zeroes = random.Random(f"{seed}:zeroing").random() < 1 / 3
    return msgspec.structs.replace(TUNING, zeroing_bytes_s=MIB * zeroes)


def mix_flush_speeds(cluster: SimCluster, seed: int) -> None:
    """In half of the seeds, only the disks with slow flushes use write-back, as by default. Call
    this before the daemons run."""
    rng = random.Random(f"{seed}:flushes")
    if cluster.write_back and rng.random() < 0.5:
        cluster.policy = msgspec.structs.replace(cluster.policy, write_back_on_fast_disks=False)
        for media in (each for host in cluster.world.hosts.values() for each in host.media):
            media.flush_s = rng.choice((media.flush_s, 0.008, 0.008))


def varied_for_parity(seed: int) -> tuple[Shape, Hardware]:
    """Returns the cluster of a random run with parity: three hosts with disks, which leaves none to
    rebuild on, or up to six. Two thirds of the seeds have ROTATING hardware."""
    rng = random.Random(f"{seed}:parity")
    shape = rng.choice((APART, TOGETHER, *(all_roles(hosts, disks=1) for hosts in range(3, 7))))
    return shape, rng.choice((ROTATING, ROTATING, PLAIN_HARDWARE))


def converged(
    seed: int,
    hosts: int,
    *,
    disks: int = 2,
    managers: int = 1,
    disk_bytes: int = 512 * MIB,
    hardware: Hardware = ROTATING,
    **options: Any,
) -> SimCluster:
    """Returns a cluster of `all_roles`. A single host keeps copies on different disks. `options`
    are those of SimCluster.

    With disks of more than 4 GiB, rebuilds are very fast and a disk holds at most eight segments,
    because CPU time grows with the square of their number. `policy=LARGE_POLICY` gives segments
    their real size."""
    if disk_bytes > 4 * GIB:
        segment_bytes = max(LARGE_POLICY.segment_max_bytes, align_up(disk_bytes // 8))
        policy = msgspec.structs.replace(LARGE_POLICY, segment_max_bytes=segment_bytes)
        options = {"policy": policy, "tuning": LARGE_TUNING} | options
    return SimCluster(
        seed,
        all_roles(hosts, disks, managers),
        disk_bytes=disk_bytes,
        hardware=hardware,
        copies_apart=FailureDomain.DISK if hosts == 1 else FailureDomain.HOST,
        **options,
    )


def simulate(
    body: Callable[[SimCluster], Awaitable[None]],
    build: Callable[[], SimCluster],
    limit_s: float = 7 * 24 * 3600.0,
) -> None:
    """Enrols all disks and runs `body`, for at most `limit_s` of virtual time."""

    async def main() -> None:
        cluster = build()
        await cluster.enrol_all()
        await body(cluster)
        cluster.world.check()

    runs.run(main(), limit_s)


simulated = runs.decorator(simulate)
