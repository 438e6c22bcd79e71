"""Tracks the exports that have never had a connection, and so need no drain.

A head connects only after this host has answered its `end_paths` or `flush_paths` for the epoch.
The first such request therefore finds no connection, unless an earlier vastskyd has answered one.
Two separate facts exclude that: this process has seen the epoch rise, and the disk had not recorded
it. The first alone could result from an outdated desired state, the second from a reverted disk.

If both faults coincide, an epoch still does not count as new once this process has seen an export
of it. A used epoch looks new only if, in addition, its export was lost before that, or a desired
state in between lacked the extent.
"""

from collections.abc import Callable, Iterable, Mapping

from vastskyd.model.changes import changed_keys
from vastskyd.model.cluster.records import Transport
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.ports.transport import Export
from vastskyd.storage.extents import is_wanted


class UnusedExports:
    """`record_of` returns what an extent's disk has recorded."""

    def __init__(self, record_of: Callable[[ExtentSpec], ExtentRecord | None]) -> None:
        self._record_of = record_of
        # The new epochs without a request so far, and the exports that were added in them.
        self._epochs: dict[str, int] = {}
        self._exports: dict[str, Export] = {}
        # The highest epoch in which each extent of the desired state was seen exported.
        self._seen: dict[str, int] = {}

    def follow(self, before: Mapping[str, ExtentSpec], after: Mapping[str, ExtentSpec]) -> None:
        """Notes a new desired state. Call it before the disks record that state."""
        for extent in changed_keys(before, after):
            old, new = before.get(extent), after.get(extent)
            if new is None:
                self._seen.pop(extent, None)
            if old is None or new is None or new.epoch < old.epoch:
                self.forget(extent)
            elif new.epoch > old.epoch:
                self._begin_epoch(new)
            elif extent in self._exports and not is_wanted(self._exports[extent], new):
                del self._exports[extent]

    def note_seen(self, exports: Iterable[Export]) -> None:
        """Notes existing exports. Their extents must be in the desired state."""
        for export in exports:
            self._seen[export.extent] = max(export.epoch, self._seen.get(export.extent, 0))

    def has_seen(self, spec: ExtentSpec) -> bool:
        """Returns whether the extent was seen exported in this epoch or a later one."""
        return self._seen.get(spec.id, -1) >= spec.epoch

    def note_added(self, export: Export) -> None:
        """Notes a new export. Only NBD counts, because iscsid can log in without a request."""
        if export.transport is Transport.NBD and self._epochs.get(export.extent) == export.epoch:
            self._exports[export.extent] = export

    def take(self, head: NodeId, extent: ExtentId, epoch: int) -> bool:
        """Notes a head's request. Returns whether its export has never had a connection."""
        export = self._exports.get(extent)
        self.forget(extent)
        return export is not None and (export.head, export.epoch) == (head, epoch)

    def _begin_epoch(self, spec: ExtentSpec) -> None:
        self.forget(spec.id)
        record = None if spec.in_pool or self.has_seen(spec) else self._record_of(spec)
        if record is not None and record.epoch < spec.epoch:
            self._epochs[spec.id] = spec.epoch

    def forget(self, extent: str) -> None:
        """Makes the extent's current epoch count as used."""
        self._epochs.pop(extent, None)
        self._exports.pop(extent, None)
