"""Attaches a guest's volumes to this host, and detaches them.

The manager decides who gets a volume, so a guest never runs twice whatever happens here. This
module adds what an administrator would do: it waits, and it removes idle attachments.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, Protocol

from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import AttachmentState, VolumeState
from vastskyd.model.errors import (
    BusyError,
    NotFoundError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record

CLAIM_TIMEOUT_S: Final = 180.0
RELEASE_TIMEOUT_S: Final = 30.0
_NOTICE_S = 15.0  # for how long a dead host may still be shown as online
_POLL_S = 0.5
_JOB_WAIT_S = 2.0
_DETACHING = AttachmentState.DETACHING.value


class Takeover(NamedTuple):
    """When another host loses a volume."""

    if_idle: bool
    dead_after_s: float
    """How long it must be unreachable. A restart of its daemon, or of the manager, takes less, and
    must not let a second start kill a running guest."""
    if_shared: bool = False
    """Whether an unreachable host also loses a volume that it could use beside this one."""


FOR_GUESTS: Final = Takeover(if_idle=True, dead_after_s=30.0)
# Detecting the failure, attaching and mounting must also fit into the promised 45 s.
FOR_CONTAINERS: Final = Takeover(if_idle=False, dead_after_s=20.0, if_shared=True)


class Host(Protocol):
    """This host, and its vastskyd."""

    async def name(self) -> NodeId:
        """Returns its name in the cluster. Raises InvalidError if it is not a head."""

    async def ask[A: Record](self, request: Record, answer: type[A]) -> A:
        """Raises UnreachableError if vastskyd or the manager does not answer."""

    def has_device(self, volume: str) -> bool:
        """Returns whether the volume with this name has its device here."""


class _NotYetError(Exception):
    """The attempt should be repeated. The text says what it waits for."""


async def claim(
    host: Host,
    volume: str,
    *,
    migrating: bool = False,
    beside: bool = False,
    takeover: Takeover = FOR_GUESTS,
) -> None:
    """Attaches the volume to this host, and waits for its device.

    Other hosts keep it if its guest is `migrating` to this one, or if it is a shared volume and may
    be used `beside` them. Otherwise raises BusyError if one of them uses it, or, without
    `takeover.if_idle`, has it attached.
    """
    attempt = partial(_claim, host, volume, migrating=migrating, beside=beside, takeover=takeover)
    await _retry(attempt, _deadline(CLAIM_TIMEOUT_S), f"volume {volume} was not attached")


async def main_volumes_first(host: Host, volumes: Iterable[str]) -> list[str]:
    """Returns the volumes in the order for `claim`: a follower cannot leave its main volume."""
    names, followers = list(volumes), set[str]()

    async def attempt(_deadline_s: float) -> None:
        followers.update([each for each in names if (await _view(host, each)).follows])

    if len(names) > 1:
        await _retry(attempt, _deadline(CLAIM_TIMEOUT_S), f"volume {names[0]} was not attached")
    return sorted(names, key=followers.__contains__)


async def release(host: Host, volumes: Iterable[str], *, wait: bool) -> None:
    """Detaches the volumes from this host, except those that are still in use. Tries all of them
    before it raises the first error."""
    deadline_s, errors = _deadline(RELEASE_TIMEOUT_S), []
    for volume in volumes:
        attempt = partial(_release, host, volume, wait=wait)
        try:
            with suppress(NotFoundError, BusyError):
                await _retry(attempt, deadline_s, f"volume {volume} was not detached")
        except VastskyError as error:
            errors.append(error)
    if errors:
        raise errors[0]


async def detach(host: Host, volume: str) -> None:
    """Detaches the volume from this host. Raises BusyError if it stays in use for long: its last
    user may still be exiting."""
    attempt, deadline_s = partial(_release, host, volume, wait=True), _deadline(RELEASE_TIMEOUT_S)
    while True:
        try:
            return await _retry(attempt, deadline_s, f"volume {volume} was not detached")
        except BusyError:
            if _deadline(2 * _JOB_WAIT_S) > deadline_s:
                raise
        await asyncio.sleep(_JOB_WAIT_S)


async def stop_service(host: Host, volume: str) -> None:
    """Detaches a served volume. A detach waits for a dead head and prevents its failover, so that
    head is first fenced by attaching the volume on a standby head."""

    async def attempt(deadline_s: float) -> None:
        if (view := await _view(host, volume)).attachment is None:
            return
        head = view.head
        if not holders_of(view) or await _is_dead(host, head, FOR_CONTAINERS):
            online = [n for n in view.standby if (await node_view(host, n)).state == "online"]
            head = online[0] if online else await _name(host)
            job = await _start(host, requests.AttachVolume(volume=view.id, head=head))
            await finish(host, job, deadline_s, needs=head)
        job = await _start(host, requests.DetachVolume(volume=view.id))
        await finish(host, job, deadline_s, needs=head)

    await _retry(attempt, _deadline(CLAIM_TIMEOUT_S), f"volume {volume} was not detached")


async def complete(host: Host, request: requests.JobRequest, failure: str) -> None:
    """Sends a request that can be repeated, and waits for its job."""

    async def attempt(deadline_s: float) -> None:
        await finish(host, await _start(host, request), deadline_s)

    await _retry(attempt, _deadline(CLAIM_TIMEOUT_S), failure)


async def _claim(
    host: Host, volume: str, deadline_s: float, *, migrating: bool, beside: bool, takeover: Takeover
) -> None:
    me, view = await _name(host), await _view(host, volume)
    if view.service is not None:
        raise BusyError(
            f"volume {view.name} is served to clients, and cannot be the disk of a guest",
            hint=f"`vastskyctl volume show {view.name}` shows its service",
        )
    if view.state is VolumeState.CREATING:
        raise _NotYetError("it is still being created")
    holders = holders_of(view)
    if holders.pop(me, "") == _DETACHING:
        raise _NotYetError("it is detaching on this host")
    also = (migrating and bool(holders)) or (beside and view.shared)
    revoke = False
    for node, state in holders.items():
        if not also:
            await _take_from(host, view, node, state, deadline_s, takeover)
        elif takeover.if_shared and state != "attached":
            revoke |= await _is_dead(host, node, takeover)
    if not (also or view.shared or view.head == me):
        await _take_followers(host, view, me, deadline_s, takeover)
    request = requests.AttachVolume(volume=view.id, head=me, also=also, revoke=revoke)
    try:
        job = await _start(host, request)
    except BusyError as error:  # it has changed hands since the view
        raise _NotYetError(error.message) from error
    await finish(host, job, deadline_s)
    if not host.has_device(view.name):
        raise _NotYetError("its device has not appeared")


async def _take_followers(
    host: Host, main: views.VolumeView, me: str, deadline_s: float, takeover: Takeover
) -> None:
    """A follower that was attached alone on another host would hold up its main volume."""
    for name in main.followers:
        view = await _view(host, name)
        for node, state in holders_of(view).items():
            if node != me:
                await _take_from(host, view, node, state, deadline_s, takeover)


def holders_of(view: views.VolumeView) -> dict[str, str]:
    """Returns the hosts that have the volume, each with the state of its attachment."""
    if view.users:
        return {user.node: user.state for user in view.users}
    if view.attachment is None or view.attachment is AttachmentState.UNFENCED:
        return {}
    return {view.head: view.attachment.value}


async def _is_dead(host: Host, node: str, takeover: Takeover) -> bool:
    found = await node_view(host, node)
    if found.state == "online":
        return False
    if found.unreachable_s < takeover.dead_after_s and not found.lost:
        raise _NotYetError(f"it is attached on {node}, which has just become unreachable")
    return True


async def _take_from(
    host: Host, view: views.VolumeView, node: str, state: str, deadline_s: float, takeover: Takeover
) -> None:
    """Returns when an attach may take the volume from the node. A host that has rebooted still has
    the disks of its guests, and a detach shows whether they are open."""
    if await _is_dead(host, node, takeover):
        return
    if state == _DETACHING:
        raise _NotYetError(f"it is detaching on {node}")
    if not takeover.if_idle and _deadline(CLAIM_TIMEOUT_S - _NOTICE_S) < deadline_s:
        raise _NotYetError(f"it is attached on {node}")
    if not (view.for_guest and takeover.if_idle):
        raise BusyError(
            f"volume {view.name} is attached on {node}",
            hint=f"if it is unused there, run `vastskyctl volume detach {view.name} --from {node}`",
        )
    job = await _start(host, requests.DetachVolume(volume=view.id, head=node))
    try:
        await finish(host, job, deadline_s, needs=node)
    except BusyError as error:
        hint = f"its guest probably runs on {node}: shut it down there, or migrate it"
        raise BusyError(error.message, hint=hint) from error


async def _release(host: Host, volume: str, deadline_s: float, *, wait: bool) -> None:
    me, view = await _name(host), await _view(host, volume)
    if view.follows and not view.shared and holders_of(await _view(host, view.follows)):
        return  # it is detached with its main volume
    if view.service is None and me in holders_of(view):
        job = await _start(host, requests.DetachVolume(volume=view.id, head=me))
        if wait:
            await finish(host, job, deadline_s)


def _deadline(timeout_s: float) -> float:
    return asyncio.get_running_loop().time() + timeout_s


async def _retry(attempt: Callable[[float], Awaitable[None]], deadline_s: float, what: str) -> None:
    while True:
        try:
            return await attempt(deadline_s)
        except _NotYetError as error:
            if _deadline(_POLL_S) > deadline_s:
                hint = "see `vastskyctl status` and `journalctl -u vastskyd`"
                raise UnreachableError(f"{what} in time: {error}", hint=hint) from error
        await asyncio.sleep(_POLL_S)


async def _ask[A: Record](host: Host, request: Record, answer: type[A]) -> A:
    try:
        return await host.ask(request, answer)
    except UnreachableError as error:
        raise _NotYetError(error.message) from error


async def _name(host: Host) -> NodeId:
    try:
        return await host.name()
    except UnreachableError as error:
        raise _NotYetError(error.message) from error


async def _view(host: Host, volume: str) -> views.VolumeView:
    request = requests.ListVolumes(volume=volume, brief=True)
    return (await _ask(host, request, views.VolumeList)).volumes[0]


async def node_view(host: Host, node: str) -> views.NodeView:
    return (await _ask(host, requests.ListNodes(node=node), views.NodeList)).nodes[0]


async def _start(host: Host, request: requests.ChangeRequest) -> Job:
    return (await _ask(host, request, requests.JobStarted)).job


async def finish(host: Host, job: Job, deadline_s: float, needs: str = "") -> None:
    """Waits for the job, and raises its error. `needs` is a node without which it cannot end; that
    may have died a moment before it started."""
    while job.state is JobState.RUNNING:
        if _deadline(0) > deadline_s or (
            needs and (await node_view(host, needs)).state != "online"
        ):
            raise _NotYetError(job.message)
        request = requests.ShowJob(job=job.id, wait_s=_JOB_WAIT_S)
        (job,) = (await _ask(host, request, views.JobList)).jobs
    if job.state is JobState.FAILED:
        raise from_code(job.error_code, job.message, job.hint)
