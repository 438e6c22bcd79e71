"""Decides which certificates an object store needs, and when they are renewed."""

from collections.abc import Iterable
from typing import Final

from vastskyd.manager.features.objects.state import Store, head_of, put_settings
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.objects.services import OBJECTS_USER
from vastskyd.model.cluster.objects.stores import CertificateOrder, KeyPair
from vastskyd.model.cluster.records import Volume
from vastskyd.model.protocol.certificates import DAY_S

_YEAR_S: Final = 365 * DAY_S
# Every client has a copy of the CA's certificate, so it is never replaced.
_CA_LIFE_S: Final = 30 * _YEAR_S
# Apple's clients refuse server certificates of more than 825 days.
_TLS_LIFE_S: Final = 2 * _YEAR_S
_RENEW_BEFORE_S: Final = _YEAR_S


def new_ca(context: PlanningContext, store: str) -> KeyPair:
    return context.certify(_order(context, f"vastsky store {store}", _CA_LIFE_S))


def internal_pair(context: PlanningContext, ca: KeyPair) -> KeyPair:
    """Issues the gateways' certificate, whose common name is their PostgreSQL user name."""
    names = (OBJECTS_USER,)
    return context.certify(_order(context, OBJECTS_USER, _CA_LIFE_S, ca, names, is_client=True))


def tls_pair(context: PlanningContext, ca: KeyPair, names: tuple[str, ...]) -> KeyPair:
    return context.certify(_order(context, "S3 endpoint", _TLS_LIFE_S, ca, names))


def _order(
    context: PlanningContext,
    subject: str,
    life_s: float,
    ca: KeyPair | None = None,
    names: tuple[str, ...] = (),
    *,
    is_client: bool = False,
) -> CertificateOrder:
    times_s = [float(int(context.wall_s))]
    if life_s == _CA_LIFE_S:  # never replaced, so it must be valid even if the clock is wrong now
        times_s.append(float(int(context.records.the_cluster().created_s)))
    return CertificateOrder(
        subject=subject,
        begins_s=min(times_s) - DAY_S,  # for clients whose clocks are behind
        ends_s=max(times_s) + life_s,
        ca=ca,
        names=names,
        is_client=is_client,
    )


def tls_names(
    context: PlanningContext, dns_names: tuple[str, ...], volumes: Iterable[Volume]
) -> tuple[str, ...]:
    """Returns the names at which clients reach the gateways, also after a failover."""
    names = list(dns_names)
    for volume in volumes:
        names.append("" if volume.serving is None else volume.serving.ip)
        for head in filter(None, (*volume.standby, head_of(volume))):
            node = context.records.nodes.get(head)
            names += () if node is None else node.addresses
    return tuple(dict.fromkeys(filter(None, names)))


def bucket_names(dns_names: tuple[str, ...]) -> tuple[str, ...]:
    """Returns the wildcards for virtual-hosted requests."""
    return tuple(f"*.{name}" for name in dns_names)


def renew_certificate(context: PlanningContext, store: Store, *, exact: bool = False) -> Store:
    """Replaces the S3 certificate if it lacks a name, or is not valid for another year. With
    `exact`, a surplus name is also a reason."""
    settings, tls = store.settings, store.settings.tls
    names = tls_names(context, settings.dns_names, store.volumes(context.records))
    names += bucket_names(settings.dns_names)
    has_names = set(names) == set(tls.names) if exact else set(names) <= set(tls.names)
    if has_names and tls.begins_s <= context.wall_s < tls.ends_s - _RENEW_BEFORE_S:
        return store
    message = f"object store {store.name} has a new TLS certificate"
    context.event(Severity.INFO, "store-certificate-renewed", store.id, message)
    return put_settings(context, store, tls=tls_pair(context, settings.ca, names))
