"""Deletes volumes after their last snapshot and clone, and registers compaction."""

from collections.abc import Iterator

from vastskyd.manager.features.reclaim import compaction
from vastskyd.manager.rules.deletion import delete_detached, is_needed
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.manager.state.leg_status import may_be_outdated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Volume


def _is_unused(volume: Volume) -> bool:
    """The head that served its clones detaches it first. If it were fenced instead, it would kill
    their export servers, which also serve other volumes."""
    return volume.deleting and not is_needed(volume) and volume.attachment is None


def delete_unused(context: PlanningContext) -> None:
    for volume in filter(_is_unused, context.volumes()):
        delete_detached(context, volume)


def _finish_recovery(records: Transaction) -> Iterator[str]:
    """Keeps the deleted volumes that may have the only data of a clone or snapshot."""
    yield from compaction.undo_prepared(records)
    compaction.name_replacements(records)
    for volume in [each for each in records.volumes.values() if each.deleting]:
        sources = () if volume.pool is None else volume.pool.clones
        related = (volume, *(records.volumes.get(each.clone) for each in sources))
        if any(each is None or may_be_outdated(records, each) for each in related):
            compaction.end_preparation(records, volume)
            records.update(volume, deleting=False)
            yield f"volume {volume.name} is kept, because it or a clone of it was not found in full"


RECLAIM = Extension[PlanningContext](
    commands={requests.CompactVolume: compaction.compact_volume},
    jobs=compaction.JOB_TYPES,
    rules={Phase.VOLUMES: (compaction.replace_sources, delete_unused)},
    has_work=lambda _, volume: _is_unused(volume) or volume.replaces is not None,
    volume_view=compaction.volume_view,
    notes=compaction.suggestions,
    finish_recovery=_finish_recovery,
)
