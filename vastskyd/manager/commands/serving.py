"""Starts, changes and stops the iSCSI export of volumes."""

import ipaddress
import re

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.requests import ServeVolume, StopServing
from vastskyd.model.api.views import ServedAt
from vastskyd.model.cluster.network import SERVED_PORT
from vastskyd.model.cluster.records import Severity, Volume
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.device_names import served_target
from vastskyd.model.errors import ConflictError, InvalidError

INITIATORS_MAX = 64
# Windows takes secrets of 12 to 16 characters.
_SECRET_DIGITS = 16
# RFC 3722: names are compared in lower case. The pattern also makes them safe as file names.
_INITIATOR = re.compile(
    r"iqn\.\d{4}-\d{2}\.[a-z0-9.:-]{1,200}|eui\.[0-9a-f]{16}|naa\.[0-9a-f]{16,32}"
)


def serve_volume(context: PlanningContext, request: ServeVolume) -> ServedAt:
    volume = context.records.volume(request.volume)
    serving = _changed(context, volume, request)
    if serving != volume.serving:
        context.records.put(msgspec.structs.replace(volume, serving=serving))
        names = ", ".join(serving.initiators)
        message = f"volume {volume.name} is served by iSCSI to {names}"
        context.event(Severity.INFO, "volume-served", volume.id, message)
    return ServedAt(
        target=served_target(volume.id),
        portals=_portals(context, volume, serving),
        user=serving.user,
        secret=serving.secret,
    )


def _changed(context: PlanningContext, volume: Volume, request: ServeVolume) -> Serving:
    """Returns the volume's export settings. Those that the request omits stay unchanged."""
    if request.address and request.no_address:
        raise InvalidError("address and no_address cannot be combined")
    if volume.serving is None and not request.initiators:
        raise ConflictError(
            f"volume {volume.name} is not served",
            hint=f"name an initiator: `vastskyctl volume serve {volume.name} --initiator IQN`",
        )
    serving = volume.serving or Serving(
        initiators=(), user=volume.name, secret=context.new_token(_SECRET_DIGITS)
    )
    if request.initiators:
        serving = msgspec.structs.replace(serving, initiators=_initiators(request.initiators))
    if request.address or request.no_address:
        address = _address(context, volume, request.address)
        serving = msgspec.structs.replace(serving, address=address)
    return serving


def stop_serving(context: PlanningContext, request: StopServing) -> None:
    volume = context.records.volume(request.volume)
    if volume.serving is None:
        return
    context.records.put(msgspec.structs.replace(volume, serving=None))
    message = f"volume {volume.name} is no longer served by iSCSI"
    context.event(Severity.INFO, "volume-not-served", volume.id, message)


def _initiators(names: tuple[str, ...]) -> tuple[str, ...]:
    found = sorted({name.strip().lower() for name in names})
    if len(found) > INITIATORS_MAX:
        raise InvalidError(f"a volume can be served to at most {INITIATORS_MAX} initiators")
    for name in found:
        if not _INITIATOR.fullmatch(name):
            raise InvalidError(
                f"{name!r} is not the name of an iSCSI initiator",
                hint="it looks like iqn.1993-08.org.debian:01:abc; Linux has it in"
                " /etc/iscsi/initiatorname.iscsi, Windows in iscsicpl, on the page Configuration",
            )
    return tuple(found)


def _address(context: PlanningContext, volume: Volume, text: str) -> str:
    """Returns the address with its prefix length, in canonical form."""
    if not text:
        return ""
    try:
        found = ipaddress.ip_interface(text)
    except ValueError:
        found = None
    if found is None or "/" not in text:
        raise InvalidError(
            f"{text!r} is not an address with the prefix length of its network",
            hint="write for example 192.0.2.10/24",
        )
    if reason := "has a zone index" if "%" in text else _why_unusable(found):
        raise InvalidError(
            f"{text!r} cannot be a volume's address: it {reason}",
            hint="choose an unused host address in a network that all of the volume's heads are in",
        )
    own = str(found.ip)
    if any(own in node.addresses for node in context.records.nodes.values()):
        raise ConflictError(f"{own} is a host's own address", hint="choose an unused address")
    for other in context.records.volumes.values():
        taken = "" if other.serving is None else other.serving.address.partition("/")[0]
        if taken == own and other.id != volume.id:
            raise ConflictError(
                f"volume {other.name} has the address {own}", hint="choose another one"
            )
    return str(found)


def _why_unusable(interface: ipaddress.IPv4Interface | ipaddress.IPv6Interface) -> str:
    """Returns why a head cannot add this address beside its own in the same network."""
    ip, network = interface.ip, interface.network
    is_v4 = ip.version == 4
    has_special_ends = network.num_addresses > 2  # not on point-to-point links: RFC 3021, RFC 6164
    reasons = {
        "is the unspecified address": ip.is_unspecified,
        "is a loopback address": ip.is_loopback,
        "is a multicast address": ip.is_multicast,
        "is a reserved address": ip.is_reserved or ip.packed[0] == 0,
        "is a link-local address": ip.is_link_local and not is_v4,
        "needs the prefix length of the heads' network": network.prefixlen in (0, ip.max_prefixlen),
        "is the network address": has_special_ends and ip == network.network_address,
        "is the broadcast address": has_special_ends and is_v4 and ip == network.broadcast_address,
    }
    return next((reason for reason, applies in reasons.items() if applies), "")


def _portals(context: PlanningContext, volume: Volume, serving: Serving) -> tuple[str, ...]:
    """Returns the iSCSI portals: the volume's own address, or else its head's addresses."""
    if serving.address:
        addresses: tuple[str, ...] = (serving.address.partition("/")[0],)
    else:
        head = None if volume.attachment is None else volume.attachment.head
        node = None if head is None else context.records.nodes.get(head)
        addresses = () if node is None else node.addresses
    return tuple(
        f"[{each}]:{SERVED_PORT}" if ":" in each else f"{each}:{SERVED_PORT}" for each in addresses
    )
