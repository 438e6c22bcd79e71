"""Keeps a standby's copy of the records up to date. Without it, a new leader would first have to
read all records, which takes half a minute for 100,000 volumes."""

import logging
import threading
from collections.abc import Iterator
from typing import Final

from vastskyd.model.errors import VastskyError
from vastskyd.store.etcd.gateway import Gateway, Json, decoded, encoded
from vastskyd.store.etcd.local_copy import LocalCopy

log = logging.getLogger(__name__)

HEAD: Final = "/vastsky/head"
RECORDS: Final = "/vastsky/record/"
RECORDS_END: Final = "/vastsky/record0"
_ALL: Final = "/vastsky/"
_ALL_END: Final = "/vastsky0"
_ROWS_AT_ONCE: Final = 10_000
_READ_TIMEOUT_S: Final = 30.0
_AGAIN_S: Final = 1.0
# An idle watch is restarted at this interval, because a dead one would go unnoticed.
_SILENT_S: Final = 60.0


def read_records(
    gateway: Gateway, revision: str = "0", *, is_local: bool = False
) -> Iterator[tuple[str, str, bytes]]:
    """Yields all records at the given revision, or the current ones. `is_local` reads the local
    member's copy, which needs no majority."""
    key = encoded(RECORDS)
    while True:
        request = {
            "key": key,
            "range_end": encoded(RECORDS_END),
            "revision": revision,
            "limit": _ROWS_AT_ONCE,
            "serializable": is_local,
        }
        answer = gateway.call("kv/range", request, _READ_TIMEOUT_S)
        revision = revision if revision != "0" else answer["header"]["revision"]
        found = answer.get("kvs", [])
        for each in found:
            kind, name = _named(decoded(each["key"]))
            yield kind, name, decoded(each.get("value", ""))
        if not answer.get("more"):
            return
        key = encoded(decoded(found[-1]["key"]) + b"\0")


def _named(key: bytes) -> tuple[str, str]:
    kind, _, name = key[len(RECORDS) :].decode().partition("/")
    return kind, name


class FollowedRecords:
    """A thread follows the changes from `start` to `stop`."""

    def __init__(self, gateway: Gateway, copy: LocalCopy) -> None:
        self._copy = copy
        self._gateway = gateway
        self._records: dict[tuple[str, str], bytes] = {}
        self._revision = 0
        self._cluster = ""
        self._changed = threading.Condition()
        self._stopped: threading.Event | None = None

    def start(self) -> None:
        if self._stopped is None:
            self._stopped = threading.Event()
            threading.Thread(
                target=self._run, args=(self._stopped,), name="follow records", daemon=True
            ).start()

    def stop(self) -> None:
        with self._changed:
            if self._stopped is not None:
                self._stopped.set()
            self._stopped = None
            self._records, self._revision = {}, 0

    def at(self, revision: int, timeout_s: float) -> list[tuple[str, str, bytes]] | None:
        """Returns the records as they were at that revision of HEAD, or None if they have not
        arrived in time. Nothing may have been written since."""
        with self._changed:
            if not self._revision:
                return None
            if not self._changed.wait_for(lambda: self._revision >= revision, timeout_s):
                return None
            return [(kind, name, content) for (kind, name), content in self._records.items()]

    # --- in the thread ------------------------------------------------------------------------

    def _run(self, stopped: threading.Event) -> None:
        while not stopped.is_set():
            try:
                self._read(stopped)
                while self._follow(stopped):
                    pass
            except VastskyError as error:
                log.debug("cannot watch the records: %s", error)
                stopped.wait(_AGAIN_S)

    def _read(self, stopped: threading.Event) -> None:
        """Reads all records, if this has not been done."""
        if self._revision:
            return
        header = self._gateway.call("kv/range", {"key": encoded(HEAD)})["header"]
        revision = header["revision"]
        found = {
            (kind, name): content for kind, name, content in read_records(self._gateway, revision)
        }
        with self._changed:
            if not stopped.is_set():
                self._records, self._revision = found, int(revision)
                self._cluster = header["cluster_id"]
                self._copy.replace((*name, content) for name, content in found.items())

    def _follow(self, stopped: threading.Event) -> bool:
        """Applies changes until the watch is idle. Returns False if all records must be read again,
        because etcd has compacted the next revisions, or was founded again."""
        request = {
            "key": encoded(_ALL),
            "range_end": encoded(_ALL_END),
            "start_revision": str(self._revision + 1),
        }
        for answer in self._gateway.watch(request, _SILENT_S):
            with self._changed:
                if stopped.is_set():
                    return False
                if answer.get("canceled") or answer["header"]["cluster_id"] != self._cluster:
                    self._revision = 0
                    return False
                for event in answer.get("events", []):
                    self._take(event)
                self._changed.notify_all()
        return not stopped.is_set()

    def _take(self, event: Json) -> None:
        """Events come in order, so the last one gives the revision. The revision in an answer's
        header can be ahead of them."""
        key = decoded(event["kv"]["key"])
        if key.startswith(RECORDS.encode()):
            if event.get("type") == "DELETE":
                self._records.pop(_named(key), None)
            else:
                self._records[_named(key)] = decoded(event["kv"].get("value", ""))
            self._copy.change({_named(key): self._records.get(_named(key))})
        self._revision = int(event["kv"]["mod_revision"])
