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
from vastskyd.model.ids import NodeId
from vastskyd.model.state.capabilities import missing_from

TO_NVME = SetVolumeTransport(volume="v", transport=Transport.NVME)


def upgraded(node_status: NodeStatuses, *older: str) -> NodeStatuses:
    """Makes all nodes but these report that they serve legs by every transport."""
    for node, status in list(node_status.items()):
        if node not in older and status.report is not None:
            report = replace(status.report, targets=tuple(Transport), transports=tuple(Transport))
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


def test_an_older_storage_host_keeps_volumes_on_nbd() -> None:
    context = unencrypted(Transaction(cluster((IN, IN))), upgraded(statuses_of(2), "s1"))
    with pytest.raises(ConflictError, match="transport nvme is not supported on s1,"):
        set_volume_transport(context, TO_NVME)
    context = unencrypted(Transaction(cluster((IN, IN))), upgraded(statuses_of(2)))
    set_volume_transport(context, TO_NVME)
    assert context.records.volumes[VOLUME].transport is Transport.NVME


def test_an_older_storage_host_gets_no_leg_that_it_cannot_serve() -> None:
    context = unencrypted(two_heads(3, None), upgraded(statuses_of(3), "s2"))
    spaces = [space for space in context.free_spaces() if space.location.node == NodeId("s2")]
    assert spaces
    for transport in Transport:
        volume = replace(context.records.volumes[VOLUME], transport=transport)
        found = place_replacement(context, volume, volume.segments[0], extent_id(2), spaces)
        assert (found is not None) is (transport is Transport.NBD)


def test_switch_to_nvme_keeps_the_sector_size() -> None:
    """The head would see those of the disks themselves."""
    for sizes, fits in (((512, 512), True), ((4096, 512), False)):
        transaction = with_sectors(Transaction(cluster((IN, IN))), *sizes)
        context = unencrypted(transaction, upgraded(statuses_of(2)))
        if fits:
            set_volume_transport(context, TO_NVME)
            continue
        with pytest.raises(ConflictError, match="has sectors of 512 bytes, but some of its disks"):
            set_volume_transport(context, TO_NVME)


def test_new_nvme_leg_has_the_sector_size_of_the_others() -> None:
    transaction = with_sectors(two_heads(3, None), 512, 512, 512)
    context = unencrypted(transaction, upgraded(statuses_of(3)))
    volume = replace(context.records.volumes[VOLUME], sector_bytes=4096)
    spaces = context.free_spaces()
    for transport, fits in ((Transport.ISCSI, True), (Transport.NVME, False)):
        wanted = replace(volume, transport=transport)
        found = place_replacement(context, wanted, volume.segments[0], extent_id(2), spaces)
        assert (found is not None) is fits
