"""Keeps the records of several managers in etcd. Implements ports.shared_records.SharedRecords.

Each commit compares the revision of one fencing key, HEAD, and rewrites that key. Opening the
records also rewrites it, so commits of earlier leaders are refused, regardless of clocks and
network delays.
"""

import asyncio
import contextlib
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import batched
from pathlib import Path
from typing import Final

from vastskyd.model.errors import (
    ConflictError,
    NoSpaceError,
    NotLeadingError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.store.etcd.followed_records import (
    HEAD,
    RECORDS,
    RECORDS_END,
    FollowedRecords,
    read_records,
)
from vastskyd.store.etcd.gateway import Gateway, Json, decoded, encoded
from vastskyd.store.etcd.lead import Lead
from vastskyd.store.etcd.local_copy import SUFFIX, LocalCopy

_PUT_AT_ONCE: Final = 1000
_READ_TIMEOUT_S: Final = 30.0
_AGAIN_S: Final = 0.1
_FULL: Final = "database space exceeded"

Puts = tuple[tuple[str, str, bytes], ...]
Deletes = tuple[tuple[str, str], ...]


class EtcdRecords:
    def __init__(self, node: NodeId, gateway: Gateway, database: Path) -> None:
        """`database` is the SQLite file that this host would use as a single manager."""
        self.limits = gateway.limits
        self._database = database
        self._gateway = gateway
        self._node = node
        self._lead = Lead(node, gateway)
        self._copy = LocalCopy(database.with_name(database.name + SUFFIX))
        self._followed = FollowedRecords(gateway, self._copy)
        # Separate threads, so that a large commit does not delay the renewal of the leadership.
        self._claims = ThreadPoolExecutor(1, "lead")
        self._commits = ThreadPoolExecutor(1, "records")
        self._abandoned = threading.Event()

    @property
    def are_used(self) -> bool:
        return not self._database.exists()

    async def fill(self, rows: Iterable[tuple[str, str, bytes]]) -> None:
        await _run(self._commits, partial(self._fill, rows))

    async def last_known(self) -> list[tuple[str, str, bytes]]:
        return await _run(self._commits, self._last_known)

    def copy_problem(self) -> str:
        return self._copy.problem

    def archive(self, now_s: float) -> str:
        return self._copy.archive(now_s)

    async def claim(self, *, defer_to: str = "", replaces: str = "") -> NodeId:
        leader = await _run(self._claims, partial(self._lead.claim, defer_to, replaces))
        if leader not in ("", self._node):
            self._followed.start()
        return leader

    def abandon(self) -> None:
        self._abandoned.set()

    async def resign(self) -> None:
        await _run(self._claims, self._lead.resign)

    async def open(self) -> "EtcdStore":
        return await _run(self._commits, self._open)

    def close(self) -> None:
        self.abandon()
        self._followed.stop()
        self._copy.close()
        for threads in (self._claims, self._commits):
            threads.shutdown(wait=False, cancel_futures=True)

    # --- in threads ---------------------------------------------------------------------------

    def _last_known(self) -> list[tuple[str, str, bytes]]:
        with contextlib.suppress(VastskyError, OSError):
            if rows := self._copy.rows():
                return rows
        with contextlib.suppress(VastskyError):
            # Fails promptly if the member has not had a majority since its start.
            self._gateway.call("kv/range", {"key": encoded(HEAD), "serializable": True})
            return list(read_records(self._gateway, is_local=True))
        return []

    def _fill(self, rows: Iterable[tuple[str, str, bytes]]) -> None:
        everything = {"key": encoded(RECORDS), "range_end": encoded(RECORDS_END)}
        self._gateway.call("kv/deleterange", everything, _READ_TIMEOUT_S)
        for some in batched(rows, _PUT_AT_ONCE):
            puts = [
                {"request_put": {"key": encoded(f"{RECORDS}{kind}/{key}"), "value": encoded(value)}}
                for kind, key, value in some
            ]
            self._gateway.call("kv/txn", {"success": puts}, _READ_TIMEOUT_S)

    def _open(self) -> "EtcdStore":
        mark = secrets.token_bytes(16)
        put = {"key": encoded(HEAD), "value": encoded(mark)}
        head = self._gateway.call("kv/put", put)["header"]["revision"]
        rows = self._followed.at(int(head), self.limits.answer_s)
        self._followed.stop()
        if rows is None:
            rows = list(read_records(self._gateway, head))
        self._copy.replace(rows)
        self._abandoned = threading.Event()
        return EtcdStore(self._gateway, self._commits, head, rows, self._copy, self._abandoned)


class EtcdStore:
    """One leader's handle on the records. It is closed after a commit times out."""

    def __init__(
        self,
        gateway: Gateway,
        thread: ThreadPoolExecutor,
        head: str,
        rows: list[tuple[str, str, bytes]],
        copy: LocalCopy,
        abandoned: threading.Event,
    ) -> None:
        self._abandoned = abandoned
        self._gateway = gateway
        self._thread = thread
        self._copy = copy
        self._head = head
        self._rows: list[tuple[str, str, bytes]] | None = rows
        self._is_closed = False

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        """Yields the records. The first full read uses the rows that were loaded on opening."""
        found = read_records(self._gateway) if self._rows is None else self._rows
        if not kind:
            self._rows = None
        yield from (row for row in found if kind in ("", row[0]))

    async def commit_in_thread(self, puts: Puts, deletes: Deletes) -> None:
        await _run(self._thread, partial(self.commit, puts, deletes))

    def commit(self, puts: Puts, deletes: Deletes) -> None:
        if self._is_closed:
            raise UnreachableError("etcd did not answer, so the records have to be read again")
        self._rows = None
        mark = secrets.token_bytes(16)
        request = _commit_request(self._head, mark, puts, deletes)
        try:
            self._head = self._send(request, mark)
        except UnreachableError:
            self._is_closed = True
            raise
        self._copy.change(dict.fromkeys(deletes) | {(kind, key): new for kind, key, new in puts})

    def _send(self, request: Json, mark: bytes) -> str:
        """Returns the head's new revision. If no answer comes, the commit is sent again.

        Only the mark shows whether a commit was applied: etcd also applies the one that it
        reports as exceeding its quota (quotaApplierV3 in its source).
        """
        ends_s = time.monotonic() + self._gateway.limits.stall_s
        while True:
            try:
                answer = self._transact(request)
                if not isinstance(answer, ConflictError) and answer.get("succeeded"):
                    return str(answer["header"]["revision"])
                head = self._gateway.call("kv/range", {"key": encoded(HEAD)})["kvs"][0]
            except UnreachableError:
                if time.monotonic() >= ends_s or self._abandoned.wait(_AGAIN_S):
                    raise
                continue
            if decoded(head["value"]) == mark:
                return str(head["mod_revision"])
            if isinstance(answer, ConflictError):
                raise _explained(answer)
            raise NotLeadingError("another manager is now the leader")

    def _transact(self, request: Json) -> Json | ConflictError:
        """Returns etcd's answer, or its refusal."""
        try:
            return self._gateway.call("kv/txn", request)
        except ConflictError as error:
            return error


def _explained(refusal: ConflictError) -> ConflictError | NoSpaceError:
    if _FULL not in refusal.message:
        return refusal
    return NoSpaceError(
        "etcd's database is full",
        hint="it is being compacted; if this lasts for minutes, see `journalctl -u vastskyd`",
    )


def _commit_request(head: str, mark: bytes, puts: Puts, deletes: Deletes) -> Json:
    changes: dict[str, bytes | None] = {f"{kind}/{key}": None for kind, key in deletes}
    changes |= {f"{kind}/{key}": content for kind, key, content in puts}
    operations: list[Json] = [{"request_put": {"key": encoded(HEAD), "value": encoded(mark)}}]
    for name, content in changes.items():
        key = encoded(RECORDS + name)
        if content is None:
            operations.append({"request_delete_range": {"key": key}})
        else:
            operations.append({"request_put": {"key": key, "value": encoded(content)}})
    compare = {"key": encoded(HEAD), "target": "MOD", "mod_revision": head}
    return {"compare": [compare], "success": operations}


async def _run[T](threads: ThreadPoolExecutor, act: Callable[[], T]) -> T:
    return await asyncio.get_running_loop().run_in_executor(threads, act)
