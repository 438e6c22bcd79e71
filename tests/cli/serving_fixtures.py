"""Views and requests for the tests of served volumes and shares."""

from tests.dbus.fake_cluster import FakeCluster
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.serving import ServiceKind, ServiceState


def service_view(state: ServiceState, problem: str = "") -> views.ServiceView:
    return views.ServiceView(
        kind=ServiceKind.MOUNT, state=state, address="192.0.2.11/24", gateway="",
        mount_point="/srv/vastsky/data", owner="db", units=("db.service",), clients=2,
        problem=problem,
    )  # fmt: skip


def changes(cluster: FakeCluster) -> list[requests.ChangeRequest]:
    acts = (each for each in cluster.wanted if isinstance(each, requests.ChangeRequest))
    return [each for each in acts if not each.dry_run]
