"""Builds the views of shares."""

from msgspec.structs import asdict

from vastskyd.manager.derived.volume_errors import assess
from vastskyd.manager.derived.volume_views import count_legs
from vastskyd.manager.features.shares.followers import exports_of, server_of, share_state
from vastskyd.manager.features.shares.state import find_share, is_share
from vastskyd.manager.state.absences import awaits_start
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import service_report
from vastskyd.model.api.paging import page
from vastskyd.model.api.requests import ListShares
from vastskyd.model.api.views import NfsAccess, ShareDomain, ShareList, ShareUserView, ShareView
from vastskyd.model.cluster.network import first_of_family
from vastskyd.model.cluster.records import Volume, VolumeState
from vastskyd.model.cluster.serving import Domain, ServiceState, Serving, Share
from vastskyd.model.join_file import account_of
from vastskyd.model.state.service_report import ServiceReport


def list_shares(context: PlanningContext, request: ListShares) -> ShareList:
    if request.share:
        volumes = [find_share(context, request.share)[0]]
    else:
        volumes = [volume for volume in context.records.volumes.values() if is_share(volume)]

    def nested(volume: Volume) -> int:
        server = server_of(context, volume)
        return count_legs(volume) + (len(server[2].users) if server else 0)

    shown, next_page = page(volumes, lambda volume: volume.name, request, nested)
    return ShareList(shares=tuple(_view(context, volume) for volume in shown), next=next_page)


def _domain_view(domain: Domain) -> ShareDomain:
    account = account_of(domain.secret)
    return ShareDomain(
        name=account.domain, workgroup=account.workgroup, host=account.host, dns=domain.dns
    )


def _nfs_host(serving: Serving, share: Share) -> str:
    """Returns the first address of an IP version that the share's clients have."""
    networks = [each.network for each in share.nfs]
    address = next((e for e in serving.addresses if first_of_family(networks, e)), serving.address)
    ip = address.partition("/")[0]
    return f"[{ip}]" if ":" in ip else ip


def _view(context: PlanningContext, volume: Volume) -> ShareView:
    _, own, share = find_share(context, volume.id)
    main, serving, server = server_of(context, volume) or (volume, own, share)
    attachment = volume.user_attachment()
    head = "" if attachment is None else attachment.head
    report = service_report(context, volume) or ServiceReport()
    health, why, errors = assess(context, volume)
    state, message = share_state(context, volume)
    if volume.state is VolumeState.CREATING:
        state, message = ServiceState.STARTING, "its volume is being created"
    elif attachment is None:
        message = "its volume is detached"
    elif awaits_start(context, volume):
        message = "the cluster is stopped"
    domain = None if share.domain is None else _domain_view(share.domain)
    path = share.path or "/"
    return ShareView(
        id=volume.id,
        name=volume.name,
        size_bytes=volume.usable_bytes,
        health=health.value,
        errors=errors,
        state=state,
        message=message or why,
        address=serving.address,
        further_addresses=serving.further_addresses,
        gateway=serving.gateway,
        head=head,
        standby=tuple(each for each in volume.standby if each != head),
        nfs=tuple(NfsAccess(**asdict(each)) for each in share.nfs),
        smb=share.smb,
        time_machine=share.time_machine,
        users=tuple(
            ShareUserView(name=user.name, uid=user.uid, read_only=user.read_only)
            for user in server.users
        ),
        domain=domain,
        clients=(service_report(context, main) or ServiceReport()).clients,
        used_bytes=report.used_bytes,
        free_bytes=report.free_bytes,
        path=path,
        units=own.units,
        follows="" if main is volume else main.name,
        followers=tuple(each.name for each, _ in exports_of(context.records, volume)),
        nfs_source=f"{_nfs_host(serving, share)}:{path}" if share.nfs else "",
        smb_source=f"//{domain.host if domain else serving.ip}/{volume.name}" if share.smb else "",
    )
