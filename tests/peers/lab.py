"""Nodes on the loopback, and a peer whose messages the test writes itself."""

import asyncio
import contextlib
import logging
import ssl
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from tests.free_port import free_port
from tests.waiting import HANG_LIMIT_S
from tests.waiting import until as until  # noqa: PLC0414 - re-exported
from vastskyd.model.api.requests import Done, ListVolumes
from vastskyd.model.api.views import VolumeList
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.protocol.certificates import ShownCertificate
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.protocol.peer_requests import Drained, EndPaths, Join, Joined
from vastskyd.model.record import Record
from vastskyd.peers.ca import CertificateAuthority, NodeKey
from vastskyd.peers.framing import FrameDecoder, encode_frame
from vastskyd.peers.hello import Identity
from vastskyd.peers.hub import HubOptions, PeerHub
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.tls import NodeTls, unverified_context

CLUSTER = ClusterId("c0ffee00c0ffee00")
NOW_S = time.time()
HOST = "127.0.0.1"
BOUND_S = HANG_LIMIT_S

M1 = NodeId("m1")
S1 = NodeId("s1")
S2 = NodeId("s2")

# Short, so that tests of time limits are quick, but sufficient for a busy machine.
QUICK = WireLimits(
    connect_s=2.0,
    hello_s=2.0,
    heartbeat_s=0.2,
    dead_after_s=2.0,
    drain_s=1.0,
    close_s=0.2,
    reconnect_first_s=0.02,
    reconnect_max_s=0.1,
    stagger_s=0.1,
    call_stagger_s=0.1,
)


async def soon[T](work: Awaitable[T]) -> T:
    return await asyncio.wait_for(work, BOUND_S)


class Recorder(logging.Handler):
    """Log records of vastskyd.wire."""

    def __init__(self) -> None:
        super().__init__(logging.DEBUG)
        self.records: list[logging.LogRecord] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.records.append(record)

    def events(self, event: str) -> list[logging.LogRecord]:
        return [record for record in self.records if vars(record).get("EVENT") == event]


@dataclass
class Node:
    """A hub with a handler that records requests and returns what the test sets."""

    hub: PeerHub
    seen: list[tuple[NodeId, Record]] = field(default_factory=list)
    changes: list[tuple[NodeId, bool]] = field(default_factory=list)
    answer: Callable[[Record], Awaitable[Record]] | None = None

    async def handle(self, node: NodeId, request: Record) -> Record:
        self.seen.append((node, request))
        if self.answer is not None:
            return await self.answer(request)
        if isinstance(request, EndPaths):
            return Drained()
        return VolumeList(volumes=()) if isinstance(request, ListVolumes) else Done()

    def changed(self, node: NodeId, connected: bool) -> None:
        self.changes.append((node, connected))


class Lab:
    def __init__(self, ca: CertificateAuthority, directory: Path) -> None:
        self.ca = ca
        self.directory = directory
        self.log = Recorder()
        self._nodes: list[Node] = []
        self._raws: list[Raw] = []
        logger = logging.getLogger("vastskyd.wire")
        logger.addHandler(self.log)
        logger.setLevel(logging.DEBUG)

    async def close(self) -> None:
        logging.getLogger("vastskyd.wire").removeHandler(self.log)
        for raw in self._raws:
            await raw.close()
        for node in self._nodes:
            await node.hub.stop()

    def enrol(
        self, node: NodeId, *, ca: CertificateAuthority | None = None, now_s: float = NOW_S
    ) -> Path:
        """Creates the node's directory with a certificate."""
        directory = self.directory / f"{node}-{len(list(self.directory.iterdir()))}"
        authority = ca or self.ca
        key = NodeKey.create()
        issued = authority.issue(key.csr_pem(), node, (HOST,), now_s)
        key.save(directory, issued, authority.certificate_pem)
        return directory

    async def node(
        self,
        node: NodeId,
        *,
        port: int = 0,
        limits: WireLimits = QUICK,
        directory: Path | None = None,
        cluster: ClusterId = CLUSTER,
        admit: Callable[[NodeId], bool] = lambda _: True,
        on_join: Callable[[Join, str], Awaitable[Joined]] | None = None,
        met: Callable[[ShownCertificate], None] = lambda _: None,
        dialed: Callable[[ShownCertificate], None] = lambda _: None,
        history: int = 0,
    ) -> Node:
        hub = PeerHub(
            HubOptions(
                identity=Identity(cluster, node, f"boot-{node}", history),
                tls_directory=directory or self.enrol(node),
                port=port or free_port(),  # stays reserved while a test restarts the node
                host=HOST,
                limits=limits,
                admit=admit,
                on_join=on_join,
                met=met,
                dialed=dialed,
            )
        )
        built = Node(hub)
        hub.listen(built.handle, built.changed)
        await hub.start()
        self._nodes.append(built)
        return built

    async def pair(self, *, limits: WireLimits = QUICK) -> tuple[Node, Node]:
        """Returns m1, and s1 with a session to it."""
        manager, storage = await self.node(M1, limits=limits), await self.node(S1, limits=limits)
        storage.hub.keep(M1, (HOST,), manager.hub.port)
        await until(lambda: S1 in manager.hub.connected() and M1 in storage.hub.connected())
        return manager, storage

    async def raw(self, to: Node, *, directory: Path | None, server: NodeId = M1) -> "Raw":
        """Opens a TLS connection to the node; without a directory, one without a certificate."""
        context = unverified_context() if directory is None else NodeTls.load(directory).client
        raw = await soon(Raw.connect(to.hub.port, context, None if directory is None else server))
        self._raws.append(raw)
        return raw

    async def greeted(self, to: Node, node: NodeId = S1) -> "Raw":
        """Opens a raw session and completes its hello."""
        raw = await self.raw(to, directory=self.enrol(node))
        answer = await raw.ask("hello", hello(node))
        assert answer[2] is None, answer
        await until(lambda: node in to.hub.connected())
        return raw


def hello(node: NodeId, /, **changes: Any) -> dict[str, Any]:
    members = {
        "versions": [1],
        "level": LEVEL,
        "cluster": CLUSTER,
        "node": node,
        "boot_id": "raw",
        "purpose": "session",
    }
    return {**members, **changes}


class Raw:
    """A peer that sends any data, valid or not."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer
        self._decoder = FrameDecoder(2**24)
        self._last_id = 0

    @staticmethod
    async def connect(port: int, context: ssl.SSLContext | None, server: NodeId | None) -> "Raw":
        reader, writer = await asyncio.open_connection(
            HOST, port, ssl=context, server_hostname=server
        )
        return Raw(reader, writer)

    def write(self, data: bytes) -> None:
        self.writer.write(data)

    def send(self, message: Any) -> None:
        self.write(encode_frame(msgspec.msgpack.encode(message), 2**24))

    async def receive(self) -> Any:
        """Returns the next message, except heartbeats."""
        while True:
            while (payload := self._decoder.next()) is None:
                chunk = await soon(self.reader.read(65536))
                if not chunk:
                    raise ConnectionError("closed")
                self._decoder.feed(chunk)
            message = msgspec.msgpack.decode(payload)
            if message[:2] != [2, "heartbeat"]:
                return message

    async def ask(self, method: str, params: Any) -> Any:
        self._last_id += 1
        self.send([0, self._last_id, method, [params]])
        return await self.receive()

    async def is_cut(self) -> bool:
        """Returns True when the node closes the connection; fails after BOUND_S."""
        try:
            while True:
                await self.receive()
        except OSError:
            return True

    async def close(self) -> None:
        self.writer.transport.abort()
        with contextlib.suppress(OSError):
            await self.writer.wait_closed()


def quick(**changes: Any) -> WireLimits:
    return replace(QUICK, **changes)
