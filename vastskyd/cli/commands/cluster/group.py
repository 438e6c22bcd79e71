"""Defines the commands of `vastskyctl cluster`, and `vastskyctl join`."""

import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import click
from click.core import ParameterSource

from vastskyd.cli.aliases import group
from vastskyd.cli.commands.cluster.backup import backup, restore
from vastskyd.cli.commands.cluster.config import config
from vastskyd.cli.commands.cluster.key import key
from vastskyd.cli.commands.cluster.pair import advise_two_hosts, set_standby_manager, take_over
from vastskyd.cli.commands.cluster.recover import recover
from vastskyd.cli.completion import head_names, node_names
from vastskyd.cli.connect import Client, ask_local, connect
from vastskyd.cli.job_wait import change_now, check_request, start_job
from vastskyd.cli.notices import warn
from vastskyd.cli.options import (
    Choice,
    RequestOptions,
    change_options,
    duration_s,
    job_options,
    json_option,
    not_empty,
    option,
    yes_option,
)
from vastskyd.cli.outcome import excused, outcome, wants_json
from vastskyd.cli.output.text import print_json, print_result, say, summarize
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.network import is_loopback
from vastskyd.model.cluster.records import (
    COPIES_MAX,
    JOINING_ROLES,
    CacheMode,
    Encryption,
    Role,
    Transport,
)
from vastskyd.model.errors import ExistsError, VastskyError
from vastskyd.model.ids import NodeId

_CONFIGURED = "from vastskyd.toml"


@group
def cluster() -> None:
    """Create, configure, back up and recover the cluster."""


@cluster.command()
@option("--single", field=requests.InitCluster.single, is_flag=True)
@option("--name", field=requests.InitCluster.name, default="vastsky", show_default=True,
        metavar="NAME")  # fmt: skip
@option("--address", "addresses", field=requests.InitCluster.addresses, multiple=True,
        metavar="ADDRESS", default_text=_CONFIGURED)  # fmt: skip
@option("--rack", field=requests.InitCluster.rack, default="", metavar="RACK",
        default_text=_CONFIGURED)  # fmt: skip
@option("--node", field=requests.InitCluster.node, default="", metavar="NODE",
        default_text="the host name")  # fmt: skip
@option("--role", "roles", field=requests.InitCluster.roles, multiple=True, type=Choice(Role),
        default_text=f"{_CONFIGURED}, or all")  # fmt: skip
@option("--data-encryption", "encryption", field=requests.InitCluster.encryption,
        type=Choice(Encryption), default_text=_CONFIGURED)  # fmt: skip
@option("--transport", field=requests.InitCluster.transport, type=Choice(Transport),
        default="nbd", default_text="nbd")  # fmt: skip
@option("--one-manager", field=requests.InitCluster.one_manager, is_flag=True)
@option("--from-disks", field=requests.InitCluster.from_disks, is_flag=True)
@option("--cluster", field=requests.InitCluster.cluster, default="", metavar="ID")
@option("--peer", "peers", field=requests.InitCluster.peers, multiple=True, metavar="ADDRESS")
@option("--dry-run", field=requests.InitCluster.dry_run, is_flag=True)
@json_option
def init(**fields: Any) -> None:
    """Create a cluster with this host as its first node and manager.

    \b
    Examples:
      vastskyctl cluster init --single
      vastskyctl cluster init --name demo --address 10.0.1.1 --address 10.0.2.1
      vastskyctl cluster init --from-disks --address 10.0.1.1

    With --json: Initialised.
    \f
    Each address must belong to this host, and should be static. With --single, the default is the
    address of the default route, or the host's only address. A loopback address is accepted, but
    then no other host can join. Transports other than `nbd` require `--data-encryption none`;
    otherwise choose them afterwards, with `cluster set --allow-unencrypted-transports`.

    The command waits up to 60 seconds for the node to become usable. Missing prerequisites are
    printed as warnings, also with --dry-run, and do not change the exit status; see vastskyd(8).

    With --from-disks, the command first searches about 20 seconds for a manager of the old cluster,
    and is refused if one answers. It cannot find one that is off or cut off. Then the other hosts
    join, and `cluster recover` rebuilds the database. No data disk is changed before that.
    """
    request = requests.InitCluster(**fields)
    with connect() as client:
        if not request.from_disks:  # only vastskyd knows the cluster on the disks
            _skip_member(client, lambda here: here.cluster_name == request.name)
        host = client.ask(request, views.Initialised)
    _report(host, dry_run=request.dry_run)
    if wants_json() or request.dry_run:
        return
    if request.from_disks:
        summarize("no old manager answered; if one is only off or cut off, it must not run again")
        summarize(
            "next: `vastskyctl cluster token`, then `vastskyctl join TOKEN` on each other host"
        )
        summarize("then: `vastskyctl cluster recover`, which also lists what you must set again")
    else:
        _print_next_steps(host.addresses, single=request.single)


@cluster.command("set")
@option("--failure-domain", "copies_apart", old_name="--copies-apart",
        field=requests.SetCopiesApart.copies_apart, type=Choice(FailureDomain))  # fmt: skip
@option("--transport", field=requests.SetClusterTransport.transport, type=Choice(Transport))
@option("--allow-unencrypted-transports/--no-allow-unencrypted-transports", "unencrypted",
        field=requests.SetUnencryptedTransports.allowed, default=None)  # fmt: skip
@option("--default-cache", field=requests.SetClusterCache.cache, type=Choice(CacheMode))
@option("--default-copies", field=requests.SetClusterCopies.copies, metavar="N",
        type=click.IntRange(1, COPIES_MAX))  # fmt: skip
@option("--trust-storage-hosts/--no-trust-storage-hosts", "trusted",
        field=requests.SetStorageTrust.trusted, default=None)  # fmt: skip
@option("--manager", "managers", field=requests.SetManagers.managers, multiple=True,
        metavar="NODE", shell_complete=node_names)  # fmt: skip
@option("--standby-manager", "standby", field=requests.SetStandbyManager.node, metavar="NODE",
        callback=not_empty, shell_complete=head_names)  # fmt: skip
@option("--no-standby-manager", "no_standby", is_flag=True,
        help="Continue without a standby manager, and forget the fence devices.")  # fmt: skip
@job_options
def set_(
    copies_apart: FailureDomain | None,
    transport: Transport | None,
    unencrypted: bool | None,
    default_cache: CacheMode | None,
    default_copies: int | None,
    trusted: bool | None,
    managers: tuple[str, ...],
    standby: str | None,
    no_standby: bool,
    options: RequestOptions,
) -> None:
    """Change the failure domain, the defaults of new volumes, trust, or the manager nodes.

    With the failure domain `disk`, copies are still placed on different hosts where there is space.
    Existing copies that violate a new rule are moved as soon as space allows. Existing volumes keep
    their transport, cache mode and number of copies. If one option is refused, nothing changes.

    Three managers tolerate the loss of one, and five the loss of two. Multiple managers require
    etcd. Volumes stay online during the change. --manager overrides the automatic choice of three
    managers, and cannot be combined with the other settings.

    With two heads, a standby manager keeps a copy of the manager's records, so that it can take
    over. The command waits until that copy is synchronized. This option also stands alone.

    \b
    Examples:
      vastskyctl cluster set --failure-domain host
      vastskyctl cluster set --default-cache write-back
      vastskyctl cluster set --manager head1 --manager head2 --manager store1
      vastskyctl cluster set --standby-manager host2

    With --json: ClusterStatus; Job with --manager.
    """
    settings = requests.SetCluster(
        copies_apart=copies_apart,
        transport=transport,
        cache=default_cache,
        copies=default_copies,
        trusted=trusted,
        allow_unencrypted_transports=unencrypted,
    )
    if sum(map(bool, (settings.parts(), managers, standby, no_standby))) != 1:
        raise click.UsageError(
            "specify --failure-domain, --transport, --default-cache, --default-copies,"
            " --[no-]allow-unencrypted-transports or --[no-]trust-storage-hosts, or --manager"
            " alone, or --[no-]standby-manager alone"
        )
    with connect() as client:
        if standby or no_standby:
            set_standby_manager(client, standby or "", options)
            return
        if managers:
            request = requests.SetManagers(managers=tuple(map(NodeId, managers)))
            start_job(client, request, options)
            return
        _send_settings(client, settings, options)
        if (copies_apart or default_copies) and not (options.dry_run or wants_json()):
            _warn_without_space(client)
        if trusted is False and not (options.dry_run or wants_json()):
            say("next: `vastskyctl cluster backup FILE`; older ones lack the sealing key", err=True)


def _send_settings(client: Client, request: requests.SetCluster, options: RequestOptions) -> None:
    """A single setting keeps its own method, which polkit rules may name."""
    first, *others = request.parts().values()
    view = partial(client.ask, requests.ShowStatus(), views.ClusterStatus)
    text = "set cluster settings: done"
    change_now(client, request if others else first, options, text, view=view)


def _warn_without_space(client: Client) -> None:
    """Prints a note if no volume can be created under the new rule, as with a single host."""
    from vastskyd.manager.state.space.capacity import VOLUME_MIN_BYTES  # noqa: PLC0415 - slow

    with suppress(VastskyError):  # the change itself has succeeded
        request = requests.ExplainPlacement(size_bytes=VOLUME_MIN_BYTES, copies=0)
        if not (found := client.ask(request, views.Placement)).fits:
            say(f"note: no volume with the defaults can be created now: {found.reason}", err=True)


@cluster.command()
@option("--role", "roles", field=requests.CreateToken.roles, multiple=True,
        type=Choice(JOINING_ROLES), default_text="storage and head")  # fmt: skip
@option("--lifetime", "valid_s", old_name="--valid", field=requests.CreateToken.valid_s,
        callback=duration_s, default="1h", show_default=True, metavar="TIME")  # fmt: skip
@option("--revoke", is_flag=True, help="Revoke all join tokens instead of creating one.")
@json_option
def token(roles: tuple[Role, ...], valid_s: float, revoke: bool) -> None:
    """Create a token for joining hosts to the cluster.

    Keep the token secret: any host that has it can join until it expires or is revoked. A host that
    joins with the head role controls the cluster, and may become a manager.

    \b
    Examples:
      vastskyctl cluster token --role storage --lifetime 30m
      vastskyctl cluster token --revoke

    With --json: Token; Done with --revoke.
    """
    if revoke:
        lifetime = click.get_current_context().get_parameter_source("valid_s")
        if roles or lifetime is ParameterSource.COMMANDLINE:
            raise click.UsageError("--revoke revokes all tokens: omit --role and --lifetime")
        with connect() as client:
            text = "all join tokens are revoked"
            change_now(client, requests.RevokeTokens(), RequestOptions(), text)
        return
    request = requests.CreateToken(roles=roles or JOINING_ROLES, valid_s=valid_s)
    with connect() as client:
        created = client.ask(request, requests.Token)
    print_result(created, created.token)


@cluster.command()
@job_options
def rebalance(options: RequestOptions) -> None:
    """Move data from full disks to empty ones.

    Run this after adding disks. It also moves legs back into the class of their volume, and into
    separate racks. Volumes stay online and fully redundant, and the job can be cancelled at any
    time. With --dry-run, show how much would move.

    \b
    Examples:
      vastskyctl cluster rebalance --dry-run
      vastskyctl cluster rebalance --no-wait

    With --json: Job; RebalancePlan with --dry-run.
    \f
    Legs move between disks of the same class and sector size whose fill levels differ by more than
    ten percentage points. Local copies stay on their hosts, and volumes with a single copy are left
    out.
    """
    with connect() as client:
        if not options.dry_run:
            start_job(client, requests.Rebalance(), options)
            return
        plan = client.ask(requests.PlanRebalance(), views.RebalancePlan)
    print_result(plan, "\n".join((f"dry run: {plan.message}", *plan.notes)))


@cluster.command()
@yes_option
@job_options
def stop(yes: bool, options: RequestOptions) -> None:
    """Take all volumes offline, so that the hosts can be shut down in any order.

    Close the volumes first: if one is in use, the cluster keeps running. The volumes return when
    all hosts have rebooted, or on `vastskyctl node resume NODE` for any of them.

    \b
    Example:
      vastskyctl cluster stop

    With --json: Job.
    """
    if not options.is_confirmed(yes):
        click.confirm("Take all volumes and services offline?", abort=True)
    with connect() as client:
        start_job(client, requests.StopCluster(), options)


@cluster.command("renew-ca")
@yes_option
@change_options
def renew_ca(yes: bool, options: RequestOptions) -> None:
    """Replace the cluster's certificate authority (CA), for example after a key leak.

    The cluster stays online: hosts first trust both CAs, then get new certificates, and finally
    stop trusting the old CA. Each step waits for offline hosts, which `vastskyctl status` lists.
    Existing join tokens become invalid.

    \b
    Example:
      vastskyctl cluster renew-ca

    With --json: Done.
    """
    request = requests.RenewCa()
    confirmed = options.is_confirmed(yes)
    with connect() as client:
        if not confirmed:
            check_request(client, request)
            say("existing join tokens will become invalid")
            click.confirm("Replace the cluster's CA and its key?", abort=True)
        change_now(
            client,
            request,
            options,
            "the CA is being replaced: `vastskyctl events` shows the progress, and"
            " `vastskyctl status` any hosts it is waiting for",
        )


@click.command()
@click.argument("token", metavar="TOKEN|-")
@option("--address", "addresses", field=requests.JoinCluster.addresses, multiple=True,
        metavar="ADDRESS", default_text=_CONFIGURED)  # fmt: skip
@option("--rack", field=requests.JoinCluster.rack, default="", metavar="RACK",
        default_text=_CONFIGURED)  # fmt: skip
@option("--node", field=requests.JoinCluster.node, default="", metavar="NODE",
        default_text="the host name")  # fmt: skip
@option("--role", "roles", field=requests.JoinCluster.roles, multiple=True,
        type=Choice(JOINING_ROLES), default_text=f"{_CONFIGURED}, or the token's")  # fmt: skip
@option("--replace", field=requests.JoinCluster.replace, is_flag=True)
@option("--fewer-networks", field=requests.JoinCluster.fewer_networks, is_flag=True)
@option("--dry-run", field=requests.JoinCluster.dry_run, is_flag=True)
@json_option
def join(token: str, roles: tuple[Role, ...], **fields: Any) -> None:
    """Join this host to the cluster that issued TOKEN.

    With -, the token is read from standard input, which keeps it out of the process list. On a host
    that is already a member, the command renews its certificate.

    \b
    Examples:
      vastskyctl join vsky1-... --address 10.0.1.2 --rack b
      ssh manager1 vastskyctl cluster token | vastskyctl join - --address 10.0.1.3

    With --json: Initialised.
    \f
    Each address must belong to this host; loopback addresses are refused. The default node name is
    the first label of the host name. If that is taken, all labels are joined with hyphens:
    `db.site-a` and `db.site-b` become `db` and `db-site-b`.

    Joining again is how a host recovers from a certificate that expired while it was off. It keeps
    its name, disks and volumes. Give --address for each network to change its addresses at the same
    time. That also works on a cluster's only manager; all other hosts must then join again with a
    new token.

    The command waits and warns like `cluster init`. A dry run does not contact the manager, and
    assumes NBD with TLS.
    """
    from vastskyd.peers.join_token import parse_token, read_token  # noqa: PLC0415 - slow to load

    if token == "-":  # noqa: S105
        token = read_token(sys.stdin.buffer)
    request = requests.JoinCluster(token=token.strip(), roles=roles, **fields)
    with connect() as client:
        status = partial(client.ask, requests.ShowStatus(brief=True), views.ClusterStatus)
        _skip_member(client, lambda _: status().cluster == parse_token(request.token).cluster)
        host = client.ask(request, views.Initialised)
        _report(host, dry_run=request.dry_run)
        if not request.dry_run:
            advise_two_hosts(client, host)


def _skip_member(client: Client, is_wanted: Callable[[views.LocalView], bool]) -> None:
    """With --if-not-exists, ends the command if this host is in the wanted cluster already."""
    if outcome().if_not_exists:
        here = ask_local(client)
        if here.node and is_wanted(here):
            raise excused(ExistsError(f"this host is in {here.cluster_name} already"))


def _print_next_steps(addresses: tuple[str, ...], *, single: bool) -> None:
    joined = ", ".join(addresses)
    alone = any(map(is_loopback, addresses))
    if alone:
        summarize(f"no other host can join this cluster: {joined} is a loopback address")
    elif single:
        summarize(f"hosts that join later will connect to {joined}")
    if single or alone:
        summarize("next: `vastskyctl disk list --all`, then `vastskyctl disk enrol PATH...`")
    else:
        summarize(
            "next: `vastskyctl cluster token`, then `vastskyctl join TOKEN` on each other host"
        )


def _report(host: views.Initialised, *, dry_run: bool) -> None:
    if wants_json():
        print_json(host)
        return
    node = f"node {host.node} ({', '.join(host.roles)})"
    if dry_run:
        summarize(f"this host would be {node}, reachable at {', '.join(host.addresses)}")
    else:
        summarize(f"this host is {node} of cluster {host.cluster_name}")
    for problem in host.problems:
        say(f"warning: {problem}", err=True)
    for warning in host.warnings:
        warn(warning)


cluster.add_command(key)
cluster.add_command(recover)
cluster.add_command(take_over)
cluster.add_command(backup)
cluster.add_command(restore)
cluster.add_command(config)
