"""What the manager refuses when a volume is to be reached by another transport."""

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import (
    IN,
    VOLUME,
    cluster,
    extent_id,
    new_context,
    statuses_of,
    two_heads,
)
from vastskyd.manager.commands.settings import set_volume_transport
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.manager.state.space.leg_placement import place_replacement
from vastskyd.model.api.requests import SetVolumeTransport
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.errors import ConflictError
from vastskyd.model.state.capabilities import missing_from

TO_NVME = SetVolumeTransport(volume="v", transport=Transport.NVME)


def with_transports(node_status: NodeStatuses) -> NodeStatuses:
    """Makes all nodes report that they support every transport."""
    for node, status in list(node_status.items()):
        if status.report is not None:
            report = replace(status.report, transports=tuple(Transport))
            node_status[node] = replace(status, report=report, lacks=missing_from(report))
    return node_status


def unencrypted(transaction: Transaction, node_status: NodeStatuses) -> PlanningContext:
    transaction.put(replace(transaction.the_cluster(), encryption=Encryption.NONE))
    return new_context(transaction, node_status)


def with_sectors(transaction: Transaction, *sizes: int) -> Transaction:
    """Gives the disks sectors of these sizes."""
    for number, size_bytes in enumerate(sizes):
        disk = transaction.disk_of(extent_id(number))
        assert disk is not None
        transaction.put(replace(disk, sector_bytes=size_bytes))
    return transaction


def test_switch_to_nvme_keeps_the_sector_size() -> None:
    """The head would see those of the disks themselves."""
    for sizes, fits in (((512, 512), True), ((4096, 512), False)):
        transaction = with_sectors(Transaction(cluster((IN, IN))), *sizes)
        context = unencrypted(transaction, with_transports(statuses_of(2)))
        if fits:
            set_volume_transport(context, TO_NVME)
            continue
        with pytest.raises(ConflictError, match="has sectors of 512 bytes, but some of its disks"):
            set_volume_transport(context, TO_NVME)


def test_new_nvme_leg_has_the_sector_size_of_the_others() -> None:
    transaction = with_sectors(two_heads(3, None), 512, 512, 512)
    context = unencrypted(transaction, with_transports(statuses_of(3)))
    volume = replace(context.records.volumes[VOLUME], sector_bytes=4096)
    spaces = context.free_spaces()
    for transport, fits in ((Transport.ISCSI, True), (Transport.NVME, False)):
        wanted = replace(volume, transport=transport)
        found = place_replacement(context, wanted, volume.segments[0], extent_id(2), spaces)
        assert (found is not None) is fits
