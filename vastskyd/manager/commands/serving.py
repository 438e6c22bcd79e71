"""Starts and changes the iSCSI export of a volume, and stops serving a volume."""

import msgspec

from vastskyd.manager.commands.mounts import check_kind
from vastskyd.manager.commands.service_checks import (
    check_networks,
    checked_addresses,
    with_addresses,
)
from vastskyd.manager.commands.service_heads import ensure_failover
from vastskyd.manager.commands.uses import check_not_shared_and_served
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.combinations import leave_command, main_name
from vastskyd.manager.state.groups.luns import (
    exports,
    luns_of,
    number_followers,
    number_of,
    serial_of,
    target_of,
)
from vastskyd.manager.state.groups.members import is_follower
from vastskyd.manager.state.services import check_no_initiators, check_not_paused
from vastskyd.model.api.requests import ServeVolume, StopServing
from vastskyd.model.api.views import LunView, ServedAt
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.luns import ISCSI_NAME, chap_credential, target_name, wwid_of
from vastskyd.model.cluster.network import SERVED_PORT, with_port
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import ServiceKind, Serving
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.export_names import served_target

INITIATORS_MAX = 64
# Windows takes secrets of 12 to 16 characters.
_SECRET_DIGITS = 16


def serve_volume(context: PlanningContext, request: ServeVolume) -> ServedAt:
    volume = context.records.volume(request.volume)
    check_kind(volume, ServiceKind.ISCSI)
    _check_no_follower(context, volume)
    serving = _with_login(context, volume, _changed(context, volume, request), request)
    check_not_shared_and_served(msgspec.structs.replace(volume, serving=serving))
    if serving != volume.serving:
        context.records.update(volume, serving=serving)
        number_followers(context, context.records.volumes[volume.id])
        names = ", ".join(serving.initiators)
        message = f"volume {volume.name} is served by iSCSI to {names}"
        context.event(Severity.INFO, "volume-served", volume.id, message)
        ensure_failover(context, volume)
    export = context.records.volumes[volume.id]
    return ServedAt(
        target=target_of(export),
        portals=_portals(context, volume, serving),
        user=serving.user,
        secret=serving.secret,
        luns=tuple(map(_lun_view, luns_of(context.records, export))),
    )


def _lun_view(volume: Volume) -> LunView:
    serial = serial_of(volume)
    return LunView(lun=number_of(volume), volume=volume.name, serial=serial, wwid=wwid_of(serial))


def _check_no_follower(context: PlanningContext, volume: Volume) -> None:
    if is_follower(volume):
        main = main_name(context.records, volume)
        raise ConflictError(
            f"volume {volume.name} follows {main}, and can be exported only as one of its LUNs",
            hint=f"name {main} instead, or run {leave_command(volume)}",
        )


def _with_login(
    context: PlanningContext, volume: Volume, serving: Serving, request: ServeVolume
) -> Serving:
    """Returns the settings with the requested target name and CHAP credentials."""
    old, name = volume.serving, target_of(volume)
    if request.target and target_name(request.target) != name:
        check_no_initiators(context, volume, "log them out first")
        serving = msgspec.structs.replace(serving, target=target_name(request.target))
    elif not (old or request.target) and name in map(target_of, exports(context.records)):
        # The volume that has replaced this one has kept its name.
        serving = msgspec.structs.replace(serving, target=served_target(volume.repository))
    if request.chap_user:
        user = chap_credential(request.chap_user, "user name")
        serving = msgspec.structs.replace(serving, user=user)
    if request.chap_secret:
        secret = chap_credential(request.chap_secret, "secret")
        serving = msgspec.structs.replace(serving, secret=secret, chosen_secret=True)
    if old and (old.user, old.secret) != (serving.user, serving.secret):
        context.warnings.append(
            f"the initiators of volume {volume.name} stay logged in, but cannot follow a move or a"
            " failover until they have the new CHAP credentials"
        )
    return serving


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
    addresses = checked_addresses(context, volume, request.address, request.further_addresses)
    if addresses or request.no_address:
        serving = with_addresses(serving, addresses)
    if request.further_addresses:  # a head that lacks one network could not start the others either
        check_networks(context, msgspec.structs.replace(volume, serving=serving))
    return serving


def stop_serving(context: PlanningContext, request: StopServing) -> None:
    volume = context.records.volume(request.volume)
    if volume.serving is None:
        return
    if volume.serving.share is not None:
        raise ConflictError(
            f"volume {volume.name} is a share",
            hint=f"`vastskyctl volume detach {volume.name}` stops it; `vastskyctl share delete"
            f" {volume.name} --keep-volume` removes it with its users",
        )
    if volume.serving.mount is not None and not volume.serving.units:
        check_not_paused(context, volume)
    context.records.update(volume, serving=None, remount=None, exported=volume.has_initiator_data)
    how = " by iSCSI" if volume.serving.mount is None else ""
    message = f"volume {volume.name} is no longer served{how}"
    context.event(Severity.INFO, "volume-not-served", volume.id, message)


def _initiators(names: tuple[str, ...]) -> tuple[str, ...]:
    found = sorted({name.strip().lower() for name in names})
    if len(found) > INITIATORS_MAX:
        raise InvalidError(f"a volume can be served to at most {INITIATORS_MAX} initiators")
    for name in found:
        if not ISCSI_NAME.fullmatch(name):
            raise InvalidError(
                f"{name!r} is not the name of an iSCSI initiator",
                hint="it looks like iqn.1993-08.org.debian:01:abc; Linux has it in"
                " /etc/iscsi/initiatorname.iscsi, Windows in iscsicpl, on the page Configuration",
            )
    return tuple(found)


def _portals(context: PlanningContext, volume: Volume, serving: Serving) -> tuple[str, ...]:
    """Returns the iSCSI portals: the volume's own addresses, or else its head's addresses."""
    if serving.address:
        addresses = serving.ips
    else:
        head = None if volume.attachment is None else volume.attachment.head
        node = None if head is None else context.records.nodes.get(head)
        addresses = () if node is None else node.addresses
    return tuple(with_port(each, SERVED_PORT) for each in addresses)
