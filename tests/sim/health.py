"""Separates faults, which the cluster repairs, from risks that only an administrator can end."""

from vastskyd.model.api.views import ClusterStatus, Problem

# Small disks fill up, and rebuilds and failovers use up reserves.
RISKS = (
    "cluster-lacks-space", "rebuild-lacks-space", "rack-shared", "failover-missing",
    "managers-share-rack",
    "failover-paused",
)  # fmt: skip


def faults(status: ClusterStatus) -> list[Problem]:
    return [each for each in status.worst_problems if each.kind not in RISKS]
