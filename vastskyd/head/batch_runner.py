"""Runs the device actions of each volume in order, as one batch at a time."""

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence

import msgspec

from vastskyd.head.batch import Batch
from vastskyd.head.planning.actions import (
    AddMember,
    AssembleArray,
    CreateArray,
    DeviceAction,
    EndWriters,
    FillMirror,
    RemoveMember,
    SetUpMultipath,
    StopQueueing,
    UnmapVolume,
)
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.exposure import exposes_volume, snapshot_of
from vastskyd.head.planning.leg_paths import free_releases, legs_changed, new_paths
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.head.planning.parity_actions import StartParity
from vastskyd.head.planning.pool_actions import CloneOverflowError, TakeStep
from vastskyd.head.planning.use_actions import ReleaseBase
from vastskyd.head.resync_counters import ResyncCounters
from vastskyd.head.snapshot_groups import SnapshotGroups
from vastskyd.head.sync_settings import SyncSettings
from vastskyd.head.turns import Releases
from vastskyd.head.unmapping import Unmapping
from vastskyd.head.writers import end_writers
from vastskyd.model.device_names import LegName
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import VolumeId
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)


class BatchRunner:
    """`running` also has the batches that have ended since the pass began. `problems` has the error
    of each volume whose last batch failed. `changed` is called when a batch has succeeded."""

    def __init__(
        self,
        kernel: Kernel,
        clock: Clock,
        unmapping: Unmapping,
        resyncs: ResyncCounters,
        syncs: SyncSettings,
        changed: Callable[[], None],
    ) -> None:
        self._kernel = kernel
        self._unmapping = unmapping
        self._resyncs = resyncs
        self._syncs = syncs
        self._changed = changed
        self._groups = SnapshotGroups(kernel.pools, clock)
        self._repathed: set[LegName] = set()  # may get another path, while their batch continues
        self._member_changes: dict[VolumeId, asyncio.Timeout] = {}
        self._fenced: set[VolumeId] = set()
        self.releases = Releases(kernel)
        self.running: dict[VolumeId, Batch] = {}
        self.problems: dict[VolumeId, VastskyError] = {}

    def stop(self) -> Awaitable[object]:
        """Cancels all batches at once. Await the result for their end."""
        tasks = [act.task for act in self.running.values()]
        for task in tasks:
            task.cancel()
        return asyncio.gather(*tasks, self.releases.stop(), return_exceptions=True)

    def begin_pass(self) -> dict[VolumeId, Batch]:
        """Forgets the batches that have ended, and returns the others."""
        busy = {v: act for v, act in self.running.items() if not act.task.done()}
        done, self._repathed = self._repathed, set()
        self._fenced &= busy.keys()
        self.running = {v: msgspec.structs.replace(a, legs=a.legs - done) for v, a in busy.items()}
        return busy

    def start(
        self,
        volume: VolumeId,
        batch: list[DeviceAction],
        revision: int,
        releases: Sequence[StopQueueing],
    ) -> None:
        """Starts the actions, unless the volume's last batch is still running."""
        if batch and volume not in self.running:
            task = self._run(volume, batch, releases)
            exposes, snapshots = any(map(exposes_volume, batch)), frozenset(map(snapshot_of, batch))
            self.running[volume] = Batch(task, revision, legs_changed(batch), exposes, snapshots)

    def end_attachment(self, volume: VolumeId) -> None:
        """Abandons the additions and removals of members in the volume's batch. They may wait for
        queued I/O, which only the teardown fails."""
        self._fenced.add(volume)
        if (limit := self._member_changes.pop(volume, None)) is not None:
            limit.reschedule(asyncio.get_running_loop().time())

    async def _change_member(self, volume: VolumeId, action: DeviceAction) -> None:
        if volume in self._fenced:
            return
        try:
            async with asyncio.timeout(None) as self._member_changes[volume]:
                await action.run(self._kernel)
        except TimeoutError:
            if volume not in self._fenced:
                raise
        finally:
            self._member_changes.pop(volume, None)

    def unblock(self, volume: VolumeId, plan: Plan, observed: ObservedDevices) -> None:
        """Releases legs, or gives them their new paths, while the volume's last batch is still
        running, because that may be waiting for I/O that the legs have queued."""
        act = self.running[volume]
        paths = new_paths(plan.actions, observed, act.legs)
        releases = free_releases(plan.releases, act.legs)
        if batch := [*releases, *paths]:
            both = asyncio.gather(act.task, self._run(volume, batch, releases))
            # A task that is cancelled before it starts would never retrieve the result.
            both.add_done_callback(lambda done: done.cancelled() or done.exception())
            task = asyncio.create_task(self._act_beside(both), name=f"paths {volume}")
            legs = act.legs | legs_changed(batch)
            self.running[volume] = msgspec.structs.replace(act, task=task, legs=legs)

    async def _act_beside(self, both: Awaitable[object]) -> None:
        await both
        self._changed()

    def _run(
        self, volume: VolumeId, batch: list[DeviceAction], releases: Sequence[StopQueueing]
    ) -> asyncio.Task[None]:
        others = [action for action in batch if action not in releases]
        act = self._act(volume, self.releases.begin(releases), others)
        return asyncio.create_task(act, name=f"volume {volume}")

    async def _act(
        self, volume: VolumeId, releases: list[asyncio.Task[None]], actions: list[DeviceAction]
    ) -> None:
        acted = bool(releases)
        changes = Counter(leg for each in actions for leg in legs_changed([each]))
        try:
            await self.releases.wait(*releases)
            for action in actions:
                if isinstance(action, UnmapVolume):
                    acted |= await self._unmapping.unmap_volume(volume, action)
                elif isinstance(action, ReleaseBase):
                    acted |= await self._unmapping.release_base(volume, action)
                elif isinstance(action, EndWriters):
                    await end_writers(self._kernel, action)
                elif isinstance(action, TakeStep) and action.group:
                    acted |= await self._groups.take(action)
                else:
                    if isinstance(action, AddMember | FillMirror):
                        await self._resyncs.begin(action.extent, action.leg)
                    if isinstance(action, AddMember | RemoveMember):
                        await self._change_member(volume, action)
                    else:
                        await action.run(self._kernel)
                    acted = True
                if isinstance(action, SetUpMultipath) and changes[action.name] == 1:
                    self._repathed.add(action.name)
                if isinstance(action, CreateArray | AssembleArray | StartParity):
                    self._syncs.forget(volume)  # the array may have the name of an earlier one
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(f"volume {volume}", raised)
            before = self.problems.get(volume)
            if before is None or before.message != error.message:
                level = logging.INFO if isinstance(error, CloneOverflowError) else logging.ERROR
                log.log(level, "volume %s: %s", volume, error.message)
            self.problems[volume] = error.with_traceback(None)
        else:
            self.problems.pop(volume, None)
            if acted:
                self._changed()
