"""Helpers for the simulation tests of shares."""

from typing import Any

from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests, views
from vastskyd.model.units import MIB
from vastskyd.ports.volume_target import ServedVolume

ADDRESS = "192.0.2.10/24"
LAN = views.NfsAccess(network="192.0.2.0/24")


def new_share(name: str = "docs", **changes: Any) -> requests.CreateShare:
    defaults = {"size_bytes": 24 * MIB, "address": ADDRESS, "nfs": (LAN,), "smb": True}
    return requests.CreateShare(name=name, **defaults | changes)


def add_user(user: str = "alice", password: str = "hunter2", **more: Any) -> requests.AddShareUser:
    return requests.AddShareUser(volume="docs", user=user, password=password, **more)


async def share_view(cluster: SimCluster, name: str = "docs") -> views.ShareView:
    found: views.ShareList = await cluster.ask(requests.ListShares(share=name))
    return found.shares[0]


def served(cluster: SimCluster, head: str, name: str = "docs") -> ServedVolume | None:
    """Returns what clients reach on the head."""
    kernel = cluster.world.hosts[head].kernel
    running = (each for each in kernel.served.values() if kernel.steps[each.volume].reachable)
    return next((each for each in running if each.name == name and each.serving.share), None)
