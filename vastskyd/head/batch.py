"""Describes the actions that are running for a volume, and their effect on its status."""

import asyncio

import msgspec

from vastskyd.head.planning.assembly import Plan
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import VastskyError


class Batch(msgspec.Struct, frozen=True):
    """The running actions of a volume, planned from the desired state `revision`.

    `exposes`: the volume's device is being created, so the volume is not reported as active until
    udev has created its link. `snapshots` are the thin device ids that wait likewise. `legs` are
    the legs whose multipath devices the actions change.
    """

    task: asyncio.Task[None]
    revision: int
    legs: frozenset[LegName]
    exposes: bool
    snapshots: frozenset[int | None]


def explained(
    plan: Plan, act: Batch | None, snapshot_users: tuple[str, ...], problem: VastskyError | None
) -> Plan:
    """Returns the plan with a status that reflects the running batch, and the last one's result."""
    if act is not None and act.exposes:
        plan = plan.assembling("its device is being created")
    if act is not None and plan.status and (pool := plan.status.pool):
        plan = plan.with_pool(snapshots=tuple(sorted(set(pool.snapshots) - act.snapshots)))
    if snapshot_users:
        plan = plan.with_pool(users=snapshot_users)
    if problem is None or plan.status is None or plan.status.error_code:
        return plan
    return plan.explained(problem)
