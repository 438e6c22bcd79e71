"""Writes the commands for the cluster's settings, its hosts, backup targets and policies."""

import json
from collections.abc import Iterator

import msgspec

from vastskyd.manager.derived.configuration.lines import (
    EMPTY,
    Options,
    command,
    comment,
    secret_file,
    text_of,
)
from vastskyd.manager.derived.configuration.services import MKFS_IF_NEW
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.backups import BackupTarget
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.labels import DRIVER_LABELS
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.cluster.records import (
    JOINING_ROLES,
    CacheMode,
    Encryption,
    Node,
    Role,
    Transport,
)
from vastskyd.model.times import format_interval


def cluster_lines(records: ClusterState) -> Iterator[str]:
    yield "#!/bin/sh"
    yield comment(
        "This script starts the services that it describes, even if they were stopped since."
    )
    yield comment(
        f"Volumes with the label {' or '.join(DRIVER_LABELS)} belong to drivers, and are omitted."
    )
    yield from map(comment, _prerequisites(records))
    yield "set -e"
    yield from MKFS_IF_NEW
    yield from _settings(records)
    yield from _hosts(records)
    for _, target in sorted(records.backup_targets.items()):
        yield _target(target)


def _by_age(records: ClusterState) -> list[Node]:
    """The order of the joins is the only one that no takeover or election changes."""
    return sorted(records.nodes.values(), key=lambda each: (each.joined_s, each.id))


def _pair(records: ClusterState) -> list[Node]:
    cluster = records.the_cluster()
    hosts = (cluster.manager, cluster.standby_manager) if cluster.standby_manager else ()
    return [each for each in _by_age(records) if each.id in hosts]


def _prerequisites(records: ClusterState) -> Iterator[str]:
    """Yields what the script cannot do, because it must happen on each host."""
    cluster, pair = records.the_cluster(), _pair(records)
    init = command(
        "cluster init", name=cluster.name, node=pair and pair[0].id,
        data_encryption=cluster.encryption is not Encryption.TLS and cluster.encryption,
        one_manager=bool(pair) and not cluster.auto_managers,
    )  # fmt: skip
    yield "Secrets are read from files below secrets/, which you have to provide."
    yield f"The cluster must exist: {init}"
    yield "These hosts must have joined it, and have enrolled disks of these classes:"
    for name in sorted(records.nodes):
        classes = sorted({disk.disk_class or "no class" for disk in records.disks_of(name)})
        yield f"  {name}: {', '.join(classes) or 'no disks'}"
    if cluster.key_id:
        yield f"Each head needs the key of encrypted volumes: {command('cluster key load')}"
    services = [s for each in records.indexes.served if (s := records.volumes[each].serving)]
    needed = {
        "units": sorted({unit for each in services for unit in each.units}),
        "mount_points": sorted({each.path for each in services if each.path}),
    }
    if any(needed.values()):
        yield "The heads must allow these under [serve] in /etc/vastsky/vastskyd.toml:"
        yield from (f"  {key} = {json.dumps(each)}" for key, each in needed.items() if each)


def _settings(records: ClusterState) -> Iterator[str]:
    cluster = records.the_cluster()
    options: Options = {
        "failure_domain": cluster.copies_apart is not FailureDomain.HOST and cluster.copies_apart,
        "allow_unencrypted_transports": cluster.allow_unencrypted,
        "transport": cluster.transport is not Transport.NBD and cluster.transport,
        "default_cache": cluster.cache is not CacheMode.WRITE_THROUGH and cluster.cache,
        "default_copies": cluster.chosen_copies,
        "trust_storage_hosts": not cluster.sealing_key,
    }
    if any(options.values()):
        yield command("cluster set", **options)


def _hosts(records: ClusterState) -> Iterator[str]:
    cluster, pair = records.the_cluster(), _pair(records)
    chosen = cluster.new_managers or cluster.managers or (cluster.manager,)
    managers = () if cluster.auto_managers or pair else tuple(sorted(chosen))
    if managers:
        yield command("cluster set", manager=managers)
    for name, node in sorted(records.nodes.items()):
        roles = [each for each in JOINING_ROLES if each in node.roles]
        is_usual = len(roles) == len(JOINING_ROLES)
        roles += [Role.MANAGER] * (name in managers or not roles)
        if node.rack or not is_usual:
            yield command("node set", name, rack=node.rack, role=not is_usual and tuple(roles))
    if pair:
        yield command("cluster set", standby_manager=pair[-1].id)
    for node in pair:
        agents = [each.device.agent for each in records.the_pair().fences_of(node.id)]
        files = tuple(secret_file("fences", node.id, n) for n in range(1, len(agents) + 1))
        if agents:
            yield command("node set", node.id, fence=tuple(agents), fence_options_file=files)
            yield comment(f"A new device is used after its test: {command('node fence', node.id)}")


def _target(target: BackupTarget) -> str:
    access = target.access

    def file(credential: str, name: str) -> str:
        return credential and secret_file("targets", target.name, name)

    return command(
        "backup target add", target.name, access.url,
        head=access.url.startswith("/") and target.head,
        password_file=file(access.password, "password"),
        s3_access_key=access.s3_access_key and text_of(file(access.s3_access_key, "access-key")),
        s3_secret_key_file=file(access.s3_secret_key, "secret-key"), s3_region=access.s3_region,
        rest_user=access.rest_user and text_of(file(access.rest_user, "rest-user")),
        rest_password_file=file(access.rest_password, "rest-password"),
        ssh_key_file=file(access.ssh_key, "ssh-key"),
        ssh_known_hosts_file=file(access.ssh_known_hosts, "known-hosts"),
        ca_file=file(access.ca_certificate, "ca.pem"), if_not_exists=True,
    )  # fmt: skip


def policy_line(policy: VolumePolicy) -> str:
    """Unlike a volume, a policy tells a setting that is off from one that it does not have."""
    options: Options = {}
    for field in msgspec.structs.fields(policy):
        value = getattr(policy, field.name)
        if field.name == "name" or value == field.default:
            continue
        if field.name.endswith("_s"):
            options[field.name] = format_interval(value)
        elif value:
            options[field.name] = value
    return command(
        "policy create", policy.name,
        **options | {"time_zone": policy.at and (policy.time_zone or EMPTY)},
        no_standby=policy.standby == (), no_protect=policy.protected is False, replace=True,
    )  # fmt: skip
