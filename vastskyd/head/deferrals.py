"""Leaves volumes out of a head's passes while there is nothing to decide for them.

Each step of each volume starts a pass, so the work would grow quadratically if every pass examined
all unfinished volumes.

The plan for a volume whose actions still run is discarded. It is examined only because those may
wait for a leg that has failed, and if no program uses the volume, that can wait a little. A volume
that resyncs is in use, so its events count at once, and only its progress is read less often.

Within one large volume, each connection would likewise start a pass over all segments. An unused
volume therefore also waits while many of its legs are being connected.
"""

import asyncio
from collections.abc import Collection, Mapping

from vastskyd.head.batch import Batch
from vastskyd.head.planning.actions import Disconnect
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.head.planning.rest import resyncing
from vastskyd.model.changes import without
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import VolumeSpec

# The time grows with the number of deferred volumes, so that their share of the CPU does not.
_DEFERRAL_MIN_S, _DEFERRAL_PER_VOLUME_S, DEFERRAL_MAX_S = 0.5, 0.05, 5.0
# With fewer, a pass for each is cheap, and lets a segment start while others still connect.
_MANY_ATTEMPTS = 16

_Task = asyncio.Task[None]


class Deferrals:
    """`polled` has the time at which each resyncing volume was last examined. `connecting` has
    the legs of the deferred volumes that wait for many connections."""

    def __init__(self) -> None:
        self._awaited: dict[VolumeId, tuple[_Task, float]] = {}
        self.connecting: dict[VolumeId, Collection[ExtentId]] = {}
        self.polled: dict[VolumeId, float] = {}

    def follow_resyncs(self, observed: ObservedDevices, now_s: float) -> None:
        found = dict.fromkeys(resyncing(observed), now_s)
        self.polled = without(self.polled, observed.scope) | found

    def to_poll(self, now_s: float) -> list[VolumeId]:
        earliest_s = now_s - _interval_s(self.polled)
        return [volume for volume, since_s in self.polled.items() if since_s <= earliest_s]

    def follow(
        self,
        spec: VolumeSpec,
        observed: ObservedDevices,
        plan: Plan,
        batch: Batch | None,
        background: Mapping[str, _Task],
        attempts: Mapping[ExtentId, _Task],
        now_s: float,
    ) -> None:
        """Takes a volume that a pass has examined, after it has started its actions. `attempts` are
        its running connection attempts."""
        task = _last_disconnect(plan, background) if batch is None else batch.task
        self._awaited.pop(spec.id, None)
        self.connecting.pop(spec.id, None)
        if not _is_unused(spec, observed):
            return
        if len(attempts) >= _MANY_ATTEMPTS and spec.id not in observed.volumes:
            task = task or [*attempts.values()][-1]
            self.connecting[spec.id] = attempts.keys()
        if task is not None:
            self._awaited[spec.id] = task, now_s

    def is_connecting(self, key: str) -> bool:
        """Returns whether this is a leg whose news can wait until its volume's deferral ends."""
        return any(key in extents for extents in self.connecting.values())

    def volumes(self, now_s: float) -> list[VolumeId]:
        """Returns the volumes that the pass which begins now may omit."""
        earliest_s = now_s - _interval_s(self._awaited)
        self._awaited = {
            volume: (task, since_s)
            for volume, (task, since_s) in self._awaited.items()
            if since_s > earliest_s and not task.done()
        }
        self.connecting = without(self.connecting, self.connecting.keys() - self._awaited.keys())
        return list(self._awaited)


def _interval_s(volumes: Collection[VolumeId]) -> float:
    return min(DEFERRAL_MAX_S, max(_DEFERRAL_MIN_S, _DEFERRAL_PER_VOLUME_S * len(volumes)))


def _last_disconnect(plan: Plan, background: Mapping[str, _Task]) -> _Task | None:
    devices = [each.device for each in plan.actions if isinstance(each, Disconnect)]
    return background.get(devices[-1]) if 0 < len(devices) == len(plan.actions) else None


def _is_unused(spec: VolumeSpec, observed: ObservedDevices) -> bool:
    """Clones and backups read a pool without the volume's device."""
    device = observed.volumes.get(spec.id)
    if spec.id in observed.snapshots or (spec.attached and spec.id in observed.pools):
        return False
    return device is None or not (spec.attached or device.open_count)
