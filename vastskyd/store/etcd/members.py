"""Runs this host's etcd member and changes the etcd cluster's membership. Implements
ports.shared_records.ManagerMembers.

The member has its own systemd unit, so it keeps running when vastskyd restarts. Its settings file
exists only on hosts that have a member. The unit also needs a file of the same name in the runtime
directory, which is written once the certificates are available.
"""

import asyncio
import contextlib
import hashlib
import logging
import os
import re
import shutil
import time
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from vastskyd.directories import sync_directory
from vastskyd.model.cluster.network import is_loopback
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, DeviceError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.member_report import MemberCondition, MemberReport
from vastskyd.ports.shared_records import MEMBER_PORT, SharedLimits
from vastskyd.ports.transport import Runner
from vastskyd.store.etcd.diagnosis import diagnose_log, has_data, lack_of_space
from vastskyd.store.etcd.gateway import Gateway, Json, encoded
from vastskyd.store.etcd.lead import LEADER

log = logging.getLogger(__name__)

UNIT: Final = "vastsky-etcd.service"
SOCKET: Final = Path("/run/vastsky-etcd/etcd:0")
SETTINGS: Final = "etcd.env"
PORT: Final = MEMBER_PORT
DATA: Final = Path("/var/lib/vastsky-etcd")
SEARCH_PATH: Final = "/usr/bin:/usr/local/bin"
"""The unit's ExecSearchPath."""
_WILDCARD: Final = "0.0.0.0"  # noqa: S104 - members need certificates; for Go it includes IPv6
_LOG_S: Final = 60.0
_LOG_LINES: Final = 2000
_SYSTEMCTL_TIMEOUT_S: Final = 45.0
_RETRY_S: Final = 5.0
_HEARTBEAT_S: Final = 0.1
# A member with the default election timeout must still get two heartbeats within it.
_HEARTBEAT_MAX_S: Final = 0.5
# Twice etcd's default. A member sends on an idle stream after a third of this time (rafthttp's
# stream.go), which must be within the default of the others. etcd 3.4 ignores the option.
_SLOW_STREAM_TIMEOUT: Final = "10s"
_CERTIFICATES: Final = ("server-cert.pem", "ca-cert.pem")


class EtcdMembers:
    """`node` and `addresses` are this host's; `directory` is the state directory, `runtime_dir` is
    /run/vastsky."""

    def __init__(
        self,
        node: NodeId,
        addresses: tuple[str, ...],
        directory: Path,
        runtime_dir: Path,
        gateway: Gateway,
        run: Runner,
        data: Path | None = None,
    ) -> None:
        self._node = node
        self._addresses = addresses
        self._settings = directory / SETTINGS
        self.limits = gateway.limits
        self._options = runtime_dir / SETTINGS
        self._changing = asyncio.Lock()
        self._tls = runtime_dir / "tls"
        self._used = runtime_dir / "etcd-certificates"
        self._gateway = gateway
        self._run = run
        self._data = data or DATA
        self._version: tuple[int, ...] = ()
        # Earlier messages concern a fault that has ended, or a deleted member.
        self._log_from_s = 0.0

    def can_start(self) -> bool:
        return find_program() is not None

    async def check(self) -> MemberReport:
        try:
            async with self._changing:
                is_lost = await asyncio.to_thread(self._has_lost_data)
            if is_lost:
                return MemberReport(
                    condition=MemberCondition.DAMAGED, message="its data is missing"
                )
            # Only a voter that has applied the majority's latest commit serves this read.
            await self._call("kv/range", {"key": encoded(LEADER)})
        except (VastskyError, OSError) as error:
            message = error.message if isinstance(error, VastskyError) else str(error)
            if message.endswith("not supported for learner"):
                return MemberReport(condition=MemberCondition.JOINING, message="it has no vote yet")
            return MemberReport(condition=MemberCondition.FAILED, message=message)
        self._log_from_s = time.time()
        return MemberReport(condition=MemberCondition.WORKING)

    def _has_lost_data(self) -> bool:
        """Returns whether the member's files are gone. Once they exist, it changes the settings so
        that etcd cannot start without them: the first member would found a second, empty cluster,
        and the others would vote again without the commits that they have acknowledged."""
        if not self._settings.exists():
            return True
        text = self._settings.read_text("utf-8", "replace")
        if not has_data(self._data):
            return self._resume_only() in text
        if self._resume_only() not in text:
            with contextlib.suppress(DeviceError):  # the disk is full; the next check tries again
                _write(self._settings, text + self._resume_only())
        return False

    def _resume_only(self) -> str:
        """Returns settings that leave etcd no cluster to found or to join. The last value wins."""
        alone = _membership({self._node: urls(self._addresses)})
        return _environment({"INITIAL_CLUSTER_STATE": "existing", "INITIAL_CLUSTER": alone})

    async def diagnose(self) -> MemberReport | None:
        if not self.can_start():
            return MemberReport(condition=MemberCondition.FAILED, message="etcd is not installed")
        since_s = max(self._log_from_s, time.time() - _LOG_S)
        options = (f"--since=@{since_s:.6f}", f"--lines={_LOG_LINES}", "--boot", "--output=cat")
        try:
            found = await self._run(("journalctl", *options, "--unit", UNIT), _SYSTEMCTL_TIMEOUT_S)
        except DeviceError as error:
            log.debug("cannot read etcd's log: %s", error.message)
            return None
        return diagnose_log(found.output)

    async def low_space(self) -> str:
        found = await asyncio.to_thread(lack_of_space, self._settings.parent)
        return found or await asyncio.to_thread(lack_of_space, self._data)

    async def found(self, token: str) -> None:
        await self._start(_membership({self._node: urls(self._addresses)}), token)

    async def reserve(self) -> None:
        await self._call("kv/put", {"key": encoded(LEADER), "value": encoded(self._node)})

    async def members(self) -> Mapping[str, bool]:
        return {_addresses(each)[0]: not each.get("isLearner") for each in await self._list()}

    async def add(self, node: Node) -> str:
        members = await self._list()
        if all(set(node.addresses).isdisjoint(_addresses(each)) for each in members):
            request = {"peerURLs": urls(node.addresses), "isLearner": True}
            members = (await self._call("cluster/member/add", request))["members"]
        new = next(each["ID"] for each in members if set(node.addresses) & set(_addresses(each)))
        # etcd matches the other members by their URLs. Their names carry the new member's id, so
        # that a host that is added again has other settings, and deletes its old data.
        others = {f"{each['ID']}-{new}": each["peerURLs"] for each in members if each["ID"] != new}
        return _membership({**others, node.id: urls(node.addresses)})

    async def promote(self, address: str) -> bool:
        member = await self._member(address)
        if member is None or not member.get("isLearner"):
            return member is not None
        try:
            await self._call("cluster/member/promote", {"ID": member["ID"]})
        except ConflictError:  # it has yet to catch up
            return False
        return True

    async def remove(self, address: str) -> None:
        if (member := await self._member(address)) is not None:
            await self._call("cluster/member/remove", {"ID": member["ID"]})

    async def hand_over(self, addresses: Collection[str]) -> None:
        status = await self._call("maintenance/status", {})
        if status.get("leader") != status["header"]["member_id"]:
            return
        for each in await self._list():
            if not (each.get("isLearner") or set(addresses).isdisjoint(_addresses(each))):
                await self._call("maintenance/transfer-leadership", {"targetID": each["ID"]})
                return

    async def start(self, membership: str) -> None:
        await self._start(membership)

    async def end(self) -> None:
        await self._systemctl("stop")
        # A slow member fails to stop in time, and systemd refuses to clean a failed unit.
        with contextlib.suppress(DeviceError):  # it is not loaded
            await self._systemctl("reset-failed")
        await self._systemctl("clean", "--what=state")
        self._settings.unlink(missing_ok=True)

    async def end_if_there(self) -> None:
        """Stops and deletes the member, if this host has one."""
        if self._settings.exists():
            await self.end()

    async def follow_certificates(self, changed: asyncio.Event) -> None:
        """Starts the member, and restarts it when the certificates change. Runs until cancelled."""
        while True:
            changed.clear()
            try:
                await self.use_certificates()
            except (VastskyError, OSError) as error:
                log.warning("cannot start etcd with the current certificates: %s", error)
                await asyncio.sleep(_RETRY_S)
            else:
                await changed.wait()

    async def use_certificates(self) -> None:
        async with self._changing:
            if self._settings.exists():
                await self._start_unit()

    async def _start_unit(self) -> None:
        """Restarts a running member only if it has other certificates or options. Does not wait,
        because a member without a majority is slow to stop."""
        self._version = self._version or await self.version()
        options = _options(self._addresses, self.limits, self._version)
        found = options + self._certificates()
        if self._used.exists() and self._used.read_text("utf-8") == found:
            await self._systemctl("start", "--no-block")
        else:
            _write(self._options, options)
            await self._systemctl("restart", "--no-block")
            _write(self._used, found)

    async def version(self) -> tuple[int, ...]:
        try:
            shown = await self._run((find_program() or "etcd", "--version"), _SYSTEMCTL_TIMEOUT_S)
        except DeviceError:  # the unit retries until etcd is installed
            return ()
        found = re.search(r"etcd Version: (\d+)\.(\d+)", shown.output)
        return tuple(map(int, found.groups())) if found else ()

    def _certificates(self) -> str:
        content = b"".join((self._tls / name).read_bytes() for name in _CERTIFICATES)
        return hashlib.sha256(content).hexdigest()

    async def _start(self, membership: str, token: str = "") -> None:
        """Starts the unit. Data of an earlier member with other settings is deleted first."""
        text = _settings(self._node, self._addresses, membership, token)
        async with self._changing:
            old = self._settings.read_text("utf-8", "replace") if self._settings.exists() else ""
            if old.removesuffix(self._resume_only()) != text:
                await self.end()
                self._log_from_s = time.time()
                await asyncio.to_thread(_write, self._settings, text)
            await self._start_unit()

    async def _systemctl(self, *words: str) -> None:
        await self._run(("systemctl", *words, UNIT), _SYSTEMCTL_TIMEOUT_S)

    async def _member(self, address: str) -> Json | None:
        return next((each for each in await self._list() if address in _addresses(each)), None)

    async def _list(self) -> list[Json]:
        found: list[Json] = (await self._call("cluster/member/list", {})).get("members", [])
        return found

    async def _call(self, method: str, body: Json) -> Any:
        return await asyncio.to_thread(partial(self._gateway.call, method, body))


def find_program() -> str | None:
    return shutil.which("etcd", path=SEARCH_PATH)


def _write(path: Path, text: str) -> None:
    new = path.with_suffix(".new")
    try:
        with new.open("w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        new.replace(path)
        sync_directory(path.parent)
    except OSError as error:
        raise DeviceError(f"{path}: {error.strerror}") from error


def urls(addresses: Sequence[str]) -> list[str]:
    """Returns the peer URLs of a member with these addresses."""
    hosts = (f"[{each}]" if ":" in each else each for each in addresses)
    return [f"https://{host}:{PORT}" for host in hosts]


def _addresses(member: Json) -> list[str]:
    """Returns the member's addresses. etcd sorts them as text, not in the host's order."""
    return [urlsplit(url).hostname or "" for url in member["peerURLs"]]


def _membership(members: Mapping[str, Sequence[str]]) -> str:
    return ",".join(f"{name}={url}" for name in sorted(members) for url in members[name])


def _settings(node: NodeId, addresses: tuple[str, ...], membership: str, token: str) -> str:
    """Returns the unit's environment file. etcd reads options from ETCD_ variables."""
    own = ",".join(urls(addresses))
    values = {
        "NAME": node,
        "LISTEN_PEER_URLS": own,
        "INITIAL_ADVERTISE_PEER_URLS": own,
        "INITIAL_CLUSTER": membership,
        "INITIAL_CLUSTER_STATE": "new" if token else "existing",
    }
    if token:
        values["INITIAL_CLUSTER_TOKEN"] = token
    return _environment(values)


def _options(addresses: tuple[str, ...], limits: SharedLimits, version: tuple[int, ...]) -> str:
    """Returns the environment file in the runtime directory, which overrides the settings."""
    # etcd exits if it cannot bind an address, and only loopback addresses are always present.
    is_local = all(map(is_loopback, addresses))
    # etcd 3.6 renamed the option, and refuses to start if both names are set.
    prefix = "" if version >= (3, 6) else "EXPERIMENTAL_"
    interval_ms = round(1000 * limits.interval_s(_HEARTBEAT_S))
    timers = {
        "HEARTBEAT_INTERVAL": f"{min(interval_ms, 1000 * _HEARTBEAT_MAX_S):.0f}",
        "BACKEND_BATCH_INTERVAL": f"{interval_ms}ms",
        "RAFT_READ_TIMEOUT": _SLOW_STREAM_TIMEOUT,
        "RAFT_WRITE_TIMEOUT": _SLOW_STREAM_TIMEOUT,
    }
    values = {
        **(timers if limits.election_s > 1 else {}),  # a changed file restarts the member
        "ELECTION_TIMEOUT": f"{limits.election_s * 1000:.0f}",
        "LISTEN_PEER_URLS": ",".join(urls(addresses if is_local else (_WILDCARD,))),
        # A member connects from its route's source address, which its certificate may lack.
        f"{prefix}PEER_SKIP_CLIENT_SAN_VERIFICATION": "true",
    }
    return _environment(values)


def _environment(values: Mapping[str, str]) -> str:
    return "".join(f"ETCD_{name}={value}\n" for name, value in values.items())
