"""Executes change requests, records who made them, and implements idempotency keys."""

import hashlib
from collections.abc import Callable
from functools import partial

import msgspec

from vastskyd.manager.commands.changed_settings import changed_settings
from vastskyd.manager.commands.settings import set_volume
from vastskyd.manager.commands.table import commands
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.upgrade import check_upgraded, require_this_release
from vastskyd.model.api.new_addresses import WITH_ADDRESS
from vastskyd.model.api.requests import (
    AddBackupTarget,
    AddStoreKey,
    ChangeRequest,
    CreateToken,
    DetachVolume,
    Done,
    JobStarted,
    NewStore,
    PasswordRequest,
    ServeVolume,
    SetCluster,
    SetFenceDevices,
    SetStore,
    SetVolume,
    Token,
)
from vastskyd.model.api.views import ServedAt
from vastskyd.model.cluster.jobs import KINDS, Job, JobKind, JobState, Trait
from vastskyd.model.cluster.manager_records import Remembered
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import JobId, NodeId
from vastskyd.model.protocol import previous_release
from vastskyd.model.protocol.levels import new_feature, without_defaults
from vastskyd.model.protocol.peer_requests import method_of
from vastskyd.model.record import Record

REMEMBERED_MAX = 1000
REMEMBERED_S = 86_400.0
_WARNINGS_MAX = 8
_WARNING_LENGTH_MAX = 500
_KEY_LENGTH_MAX = 128
_ASKED_BY_LENGTH_MAX = 128


def execute(
    context: PlanningContext,
    issuer: Issuer,
    request: ChangeRequest,
    report: Callable[[PlanningContext], None] | None = None,
) -> Record:
    """Executes the request, and lets `report` add warnings and events. A repeated idempotency key
    returns the earlier result instead."""
    if request.idempotency_key:
        _check_key(request)
        before = context.records.remembered.get(request.idempotency_key)
        if before is not None and context.wall_s - before.at_s < REMEMBERED_S:
            return _answer_again(context, request, before)
    if feature := new_feature(request):
        check_upgraded(context, feature)
    records, user = context.records, request.asked_by[:_ASKED_BY_LENGTH_MAX]
    jobs, events = frozenset(records.jobs), frozenset(records.events)
    answer = _run(context, issuer, request)
    if report is not None:
        report(context)
    changed = records.changed_kinds() - {"events"}
    if feature and changed:
        require_this_release(context)
    for number in sorted(records.events.keys() - events):
        records.update(records.events[number], user=user)
    if isinstance(answer, JobStarted) and answer.job.id not in jobs:
        answer = JobStarted(job=msgspec.structs.replace(answer.job, started_by=user))
        records.put(answer.job)
        is_idle = answer.job.kind is JobKind.REBALANCE and not answer.job.total_bytes
        only_waits = is_idle or Trait.WAITS in KINDS[answer.job.kind].traits
        if only_waits or answer.job.state is not JobState.RUNNING:
            changed.discard("jobs")
    if isinstance(answer, Done | JobStarted | ServedAt):
        lines = changed_settings(records)
        answer = msgspec.structs.replace(answer, changed=bool(changed), changed_settings=lines)
    head = records.nodes.get(NodeId(getattr(request, "head", "")))
    if head and head.maintenance and not isinstance(request, DetachVolume):
        context.warn_always(f"{head.id} is in maintenance, and may be switched off at any time")
    if isinstance(answer, Done | JobStarted):
        answer = msgspec.structs.replace(
            answer,
            warnings=tuple(context.warnings),
            important_warnings=tuple(context.important_warnings),
        )
    if isinstance(answer, ServedAt):
        answer = msgspec.structs.replace(answer, warnings=tuple(context.warnings))
    if request.idempotency_key:
        _remember(context, request, answer)
    return answer


def without_effect(answer: Record) -> Record:
    """Returns the answer to a dry run, without the job ids and secrets that were not stored."""
    if isinstance(answer, JobStarted):
        return msgspec.structs.replace(answer, job=msgspec.structs.replace(answer.job, id=""))
    if isinstance(answer, ServedAt):
        return msgspec.structs.replace(answer, secret="")
    return Token(token="") if isinstance(answer, Token) else answer


def _run(context: PlanningContext, issuer: Issuer, request: ChangeRequest) -> Record:
    if isinstance(request, SetVolume):
        return JobStarted(job=set_volume(context, request, partial(_run, context, issuer)))
    if isinstance(request, SetCluster):
        for part in request.parts().values():
            _run(context, issuer, part)
        return Done()
    tables = (commands(issuer), *(each.commands for each in context.extensions))
    command = next((table[type(request)] for table in tables if type(request) in table), None)
    if command is None:
        raise InvalidError(f"the manager does not handle {method_of(type(request))}")
    for extension in context.extensions:
        extension.check_request(context, request)
    result = command(context, request)
    for extension in context.extensions:
        extension.after_request(context, request)
    return JobStarted(job=result) if isinstance(result, Job) else result or Done()


# --- idempotency keys --------------------------------------------------------------------


def _check_key(request: ChangeRequest) -> None:
    if isinstance(request, CreateToken):
        raise InvalidError(
            "creating a token takes no idempotency key, because its secret is not stored",
            hint="retry without a key; an unused token expires",
        )
    if isinstance(request, ServeVolume):
        raise InvalidError(
            "serving a volume takes no idempotency key",
            hint="retry without a key; the secret stays the same",
        )
    key = request.idempotency_key
    if len(key) > _KEY_LENGTH_MAX or not key.isprintable():
        raise InvalidError(
            f"an idempotency key has 1 to {_KEY_LENGTH_MAX} printable characters",
            hint="generate one with `uuidgen`",
        )


def _digest(request: ChangeRequest) -> str:
    """Returns a digest of the request, excluding its sender. Unused options of later releases do
    not change it, so a request can be retried after an upgrade."""
    bare = msgspec.structs.replace(request, dry_run=False, idempotency_key="", asked_by="")
    if isinstance(bare, WITH_ADDRESS):  # a retry may come from a script instead of a terminal
        bare = msgspec.structs.replace(bare, check_address=False, force_address=False)
    if isinstance(bare, AddBackupTarget):  # the digest is stored, and would allow guessing them
        secrets = dict.fromkeys(("s3_secret_key", "rest_password", "ssh_key"), "")
        credentials = msgspec.structs.replace(bare.credentials, **secrets)
        bare = msgspec.structs.replace(bare, password="", credentials=credentials)
    if isinstance(bare, PasswordRequest):
        bare = msgspec.structs.replace(bare, password="")
    if isinstance(bare, SetFenceDevices):
        devices = tuple(FenceDevice(agent=each.agent) for each in bare.devices)
        bare = msgspec.structs.replace(bare, devices=devices)
    if isinstance(bare, AddStoreKey):
        bare = msgspec.structs.replace(bare, secret="")
    if isinstance(bare, NewStore | SetStore):
        bare = msgspec.structs.replace(
            bare, index_url=bare.index_url.rpartition("@")[2].partition("?")[0]
        )
    encoded = msgspec.msgpack.encode(without_defaults(bare))
    method = method_of(type(request)).encode()
    return "sha256:" + hashlib.sha256(method + b"\0" + encoded).hexdigest()


def _answer_again(context: PlanningContext, request: ChangeRequest, before: Remembered) -> Record:
    if before.digest != _digest(request) and not previous_release.has_other_digest(before.digest):
        raise ConflictError(
            "this idempotency key was used for another request",
            hint="generate a new key for each request, for example with `uuidgen`, and reuse it"
            " only for retries",
        )
    # The first answer may have been lost. No warning is important, since retries have been silent.
    if not before.job:
        return Done(changed=False, warnings=before.warnings)
    job = context.records.jobs.get(before.job)
    if job is None:
        raise ConflictError(
            f"this request was already executed by job {before.job}, which is no longer kept",
            hint="`vastskyctl status` and `vastskyctl volume list` show its result",
        )
    return JobStarted(job=job, changed=False, warnings=before.warnings)


def _remember(context: PlanningContext, request: ChangeRequest, answer: Record) -> None:
    warnings = [*dict.fromkeys((*context.important_warnings, *context.warnings))]
    context.records.put(
        Remembered(
            key=request.idempotency_key,
            digest=_digest(request),
            job=answer.job.id if isinstance(answer, JobStarted) else JobId(""),
            at_s=context.wall_s,
            warnings=tuple(each[:_WARNING_LENGTH_MAX] for each in warnings[:_WARNINGS_MAX]),
        )
    )
    remembered = context.records.remembered.values()
    oldest_first = sorted(remembered, key=lambda each: -abs(context.wall_s - each.at_s))
    excess = len(oldest_first) - REMEMBERED_MAX
    for number, old in enumerate(oldest_first):
        if number < excess or context.wall_s - old.at_s >= REMEMBERED_S:
            context.records.delete(old)
