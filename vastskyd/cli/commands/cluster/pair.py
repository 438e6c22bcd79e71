"""Defines `vastskyctl cluster take-over`, and sets the standby manager."""

import time
from collections.abc import Iterator
from contextlib import suppress

import click

from vastskyd.cli import notices
from vastskyd.cli.connect import Client, ask_local, connect
from vastskyd.cli.job_wait import print_accepted, show_progress
from vastskyd.cli.options import RequestOptions, json_option, option, yes_option
from vastskyd.cli.outcome import outcome, wants_json
from vastskyd.cli.output.text import format_time, name_some, print_json, say, summarize
from vastskyd.model.api import requests, views
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import BusyError, ConflictError, UnreachableError, VastskyError
from vastskyd.model.state.pair_report import CopyCondition

COPY_WITHIN_S = 120.0
_POLL_S = 0.5


def advise_two_hosts(client: Client, host: views.Initialised) -> None:
    """Tells a person who has joined the second host what the cluster cannot survive."""
    if wants_json() or not notices.is_attended() or Role.MANAGER in host.roles:
        return
    with suppress(VastskyError):  # the join itself has succeeded
        if not ask_local(client).connected:
            return
        status = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus)
        if status.nodes == 2 and status.node_states and not status.standby_manager:
            notices.note(
                f"note: with two hosts, a crash of the manager {status.manager} blocks writes on"
                " both. Join a third host, at least as a tiebreaker without disks; or else run"
                f" `vastskyctl cluster set --standby-manager {host.node}`"
            )


def set_standby_manager(client: Client, node: str, options: RequestOptions) -> None:
    """An empty `node` ends the pair."""
    client.ask(options.apply(requests.SetStandbyManager(node=node)), requests.Done)
    if options.dry_run:
        print_accepted()
        return
    status = _await_copy(client, node) if node and not options.no_wait else None
    if wants_json():
        print_json(status or client.ask(requests.ShowStatus(), views.ClusterStatus))
        return
    if node and not outcome().changed:  # a takeover may have exchanged the roles
        shown = status or client.ask(requests.ShowStatus(brief=True), views.ClusterStatus)
        node = shown.standby_manager or node
    text = f"{node} is the standby manager" if node else "the cluster has no standby manager"
    text += ", and its copy of the records is synchronized" if status else ""
    summarize(text if outcome().changed else f"{text} (nothing changed)")
    if status and not status.automatic_takeover:
        summarize(f"if {status.manager} crashes, run `vastskyctl cluster take-over` on {node}")


def _await_copy(client: Client, node: str) -> views.ClusterStatus:
    end_s, causes = time.monotonic() + COPY_WITHIN_S, list[str]()
    with show_progress(f"copying the records to {node}") as show:
        show(0)
        while True:
            with suppress(UnreachableError):  # the manager restarts, to begin replicating
                status = client.ask(requests.ShowStatus(), views.ClusterStatus)
                if not status.standby_manager or node not in (
                    status.manager,
                    status.standby_manager,
                ):
                    raise ConflictError(
                        f"{node} is no longer the standby manager", hint="see `vastskyctl events`"
                    )
                if status.standby_copy == CopyCondition.SYNCHRONIZED:
                    return status
                outdated = ProblemKind.STANDBY_MANAGER_OUTDATED
                causes = [each.message for each in status.worst_problems if each.kind == outdated]
            if time.monotonic() >= end_s:
                late = f"{node} is the standby manager, but its copy is not synchronized yet"
                raise BusyError(next(iter(causes), late), hint="see `vastskyctl status`")
            time.sleep(_POLL_S)


@click.command("take-over")
@option("--force", field=requests.TakeOver.force, is_flag=True)
@option("--dry-run", field=requests.TakeOver.dry_run, is_flag=True)
@yes_option
@json_option
def take_over(force: bool, dry_run: bool, yes: bool) -> None:
    """Make this standby manager the manager, after the manager's host has failed.

    The command shows when the manager last answered, and asks whether its host has been off since
    then. This host cannot tell a crash from a failed network, so check before you answer. The other
    host rejoins as the standby manager when it starts.

    \b
    Examples:
      vastskyctl cluster take-over --dry-run
      vastskyctl cluster take-over

    With --json: Takeover.
    \f
    The command is refused while the other host answers. It needs --force if this host has rebooted
    or shut down since its copy of the records was current. With --force, it also starts a manager
    that has booted and waits for its standby manager.

    If the other host has kept running, each host has writes that the other lacks. They are reported
    when the two meet again, and are not merged.
    """
    is_confirmed = RequestOptions(dry_run=dry_run).is_confirmed(yes)
    with connect() as client:
        view = client.ask(requests.TakeOver(force=force, dry_run=True), views.Takeover)
        if view.changed:
            _present(view, is_accepted=force or dry_run, is_confirmed=is_confirmed)
        if view.changed and not dry_run:
            # A risk that arises while the question is open has not been accepted.
            request = requests.TakeOver(force=force and (yes or bool(view.risks)))
            with show_progress(f"taking over from {view.other}") as show:
                show(0)
                view = client.ask(request, views.Takeover)
    if wants_json():
        print_json(view)
    elif not view.changed:
        summarize(f"{view.node} is the manager (nothing changed)")
    elif dry_run:
        needs = "needs --force" if view.risks and not force else "would be accepted"
        summarize(f"dry run: the takeover {needs}; nothing was changed")
    else:
        summarize(f"{view.node} is the manager; {view.other} rejoins when it starts")
        if view.needs_recovery:
            summarize("next: `vastskyctl cluster recover`, because its records are outdated")


def _present(plan: views.Takeover, *, is_accepted: bool, is_confirmed: bool) -> None:
    """Shows what is at stake, and asks the question. `is_accepted` permits risks."""
    if plan.risks and not is_accepted:
        raise ConflictError(
            "; ".join(plan.risks),
            hint=f"start {plan.other}; or see the volumes at risk with --dry-run, and add --force",
        )
    if not (is_confirmed and wants_json()):
        for line in _describe(plan):
            say(line, err=wants_json())
    if not is_confirmed:
        question = f"Has {plan.other} been off since then?"
        if plan.risks:
            question = f"Is {plan.other} off, and do you accept these risks?"
        click.confirm(question, abort=True, err=wants_json())


def _describe(plan: views.Takeover) -> Iterator[str]:
    other, volumes = plan.other, name_some(plan.volumes, plan.volume_count)
    if plan.last_answer_s:
        yield f"{other} last answered at {format_time(plan.last_answer_s)}."
    if plan.risks:
        yield "Risks of a forced takeover:"
        yield from (f"  {risk}" for risk in plan.risks)
        if volumes:
            yield f"{other} may have writes to {volumes} that this host lacks."
    else:
        lacking = f"writes to {volumes}" if volumes else "changes"
        yield (
            f"If it kept running after {format_time(plan.complete_until_s)}, it may have {lacking}"
            " that this host lacks."
        )
    if plan.unavailable:
        yield f"Unavailable for lack of an in-sync copy: {name_some(plan.unavailable)}."
    if plan.needs_recovery:
        yield "This host's records are outdated, so `vastskyctl cluster recover` must follow."
