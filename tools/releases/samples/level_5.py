"""Adds the features of protocol level 5 to the sample cluster."""

from tests.model.join_fixtures import PASSWORD, TEXT, edited
from tests.sim import shares
from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests, views

from . import level_4
from .cluster import HEAD, execute

CLUSTER = level_4.CLUSTER
SQUASHED = views.NfsAccess(network="192.0.2.0/24", all_squash=True, insecure=True)
CHANGES = (
    shares.new_share("member", address="192.0.2.31/24", head=HEAD, nfs=(), domain_join=TEXT),
    requests.SetShare(volume="member", domain_join=edited(PASSWORD, "next")),
    shares.new_share("macs", address="192.0.2.32/24", head=HEAD, nfs=(), time_machine=True),
    requests.AddShareUser(volume="macs", user="reader", password="hunter2", read_only=True),
    shares.new_share("public", address="192.0.2.33/24", head=HEAD, nfs=(SQUASHED,), smb=False),
    requests.ListShares(),
    requests.ListShareSessions(volume="member"),
)


async def populate(cluster: SimCluster) -> None:
    for request in CHANGES:
        await execute(cluster, request)
