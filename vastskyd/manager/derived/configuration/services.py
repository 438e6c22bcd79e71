"""Writes the commands that serve a volume: over iSCSI, as a mount, or as a share."""

from collections.abc import Iterator

from vastskyd.manager.derived.configuration.lines import Options, command, comment, secret_file
from vastskyd.manager.derived.configuration.volumes import shape, take
from vastskyd.manager.rules.attachment.homes import home_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pools import is_thin
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import Serving, Share
from vastskyd.model.cluster.shares import nfs_text
from vastskyd.model.ids import NodeId
from vastskyd.model.units import exact_size


def service(volume: Volume, *, is_new: bool) -> Iterator[str]:
    """Yields the `volume serve` of an export or a mount.

    Only a volume that `--mkfs` has formatted gets that option, which its cluster ignores from then
    on. On any other, it could replace a damaged file system.
    """
    if (serving := volume.serving) is None:
        return
    mount = serving.mount
    mkfs = is_new and mount is not None and (mount.create or mount.created)
    lacks_file_system = is_new and mount is not None and not mkfs
    if lacks_file_system:
        yield comment(f"On new hosts, volume {volume.name} needs a file system or a restore.")
    yield command(
        "volume serve", volume.name, initiator=serving.initiators, mount=mount is not None,
        mkfs=mkfs, mount_point=serving.path, mount_options=",".join(serving.mount_options),
        owner=serving.owner, unit=serving.units, address=serving.address, gateway=serving.gateway,
        host_network=serving.host_network, no_wait=lacks_file_system,
    )  # fmt: skip


def on_heads(volume: Volume, head: NodeId | None, options: Options) -> Options:
    """Returns the heads of a new share or part of a store, which begin with its own. If the
    volume's differ from that, `options` keeps them for `volume set`."""
    head = head or next(iter(volume.standby), None)
    others = tuple(each for each in volume.standby if each != head)
    set_standby(volume, (head, *others), options)
    return {"head": head, "standby": others, "no_standby": not others}


def set_standby(volume: Volume, initial: tuple[NodeId | None, ...], options: Options) -> None:
    """Leaves the standby heads in `options` only if they differ from the `initial` ones."""
    is_same = volume.standby == initial
    options |= {"standby": () if is_same else volume.standby, "no_standby": not volume.standby}


def share(
    context: PlanningContext, volume: Volume, serving: Serving, options: Options, *, is_new: bool
) -> Iterator[str]:
    """Yields the commands that create or adopt a share, and add its users."""
    own, name = serving.share or Share(), volume.name
    has_usual_path = is_new and own.path == f"/{name}"
    access: Options = {
        "address": serving.address,
        "gateway": serving.gateway,
        "nfs": tuple(map(nfs_text, own.nfs)),
        "path": not has_usual_path and (own.path or "/"),
        "smb": own.smb or bool(own.users),  # users can be added only while it is on
        "time_machine": own.time_machine,
        "domain_join": own.domain and secret_file("shares", name, "domain-join"),
        "dns": own.domain and own.domain.dns,
    }
    access |= on_heads(volume, home_of(context, volume), options)
    if is_new:
        yield command(
            "share create", name, exact_size(volume.usable_bytes), **shape(volume),
            thin=is_thin(volume), encrypt=bool(volume.key_id),
            **take(options, "disk_class", "transport"), **access, if_not_exists=True,
        )  # fmt: skip
    else:
        yield command("share adopt", name, **access, if_not_exists=True)
    for user in own.users:
        yield command(
            "share user add", name, user.name, uid=user.uid, read_only=user.read_only,
            password_file=secret_file("shares", name, "users", user.name), if_not_exists=True,
        )  # fmt: skip
    if own.users and not own.smb:
        yield command("share set", name, no_smb=True)
