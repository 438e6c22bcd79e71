"""The hello handshake: both sides identify themselves and agree on a protocol version."""

import asyncio
from collections.abc import Awaitable, Callable

import msgspec

from vastskyd.model.errors import (
    ConflictError,
    DeniedError,
    RivalError,
    SupersededError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.peers.framing import FrameError, Request, Response, decode_message
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.messages import (
    HELLO_METHOD,
    PROTOCOL_VERSIONS,
    Hello,
    Purpose,
    Welcome,
    decode_hello,
    decode_welcome,
    encode_error,
    encode_hello,
    encode_result,
)
from vastskyd.peers.stream import FrameStream

_HELLO_ID = 0


class Identity(msgspec.Struct, frozen=True):
    """This node's identity, as sent to peers."""

    cluster: ClusterId
    node: NodeId
    boot_id: str
    history: int = 0


class Peer(msgspec.Struct, frozen=True):
    """The remote side of a connection. `address` is its IP address."""

    node: NodeId
    boot_id: str
    version: int
    address: str
    level: int = LEVEL
    purpose: Purpose = Purpose.SESSION
    is_client: bool = False


async def greet(
    stream: FrameStream, me: Identity, node: NodeId, purpose: Purpose, limits: WireLimits
) -> Peer:
    """Performs the client side of the handshake. Raises the peer's error, or UnreachableError."""
    hello = Hello(
        versions=PROTOCOL_VERSIONS,
        cluster=me.cluster,
        node=me.node,
        boot_id=me.boot_id,
        purpose=purpose,
        level=LEVEL,
        history=me.history,
    )
    try:
        async with asyncio.timeout(limits.hello_s):
            await stream.send(encode_hello(_HELLO_ID, hello, limits.unauthenticated_frame_bytes))
            message = decode_message(await stream.receive(limits.hello_s))
    except TimeoutError as error:
        raise UnreachableError(f"node {node} did not answer the hello") from error
    except UnreachableError as error:
        # In TLS 1.3 the server verifies the client's certificate after the client has finished its
        # handshake, and an asyncio server closes the connection without sending an alert.
        raise UnreachableError(
            f"no answer to the hello, {error.message}: perhaps it refused this host's certificate",
            hint=f"see `journalctl -u vastskyd` on node {node}",
        ) from error
    if not isinstance(message, Response) or message.id != _HELLO_ID:
        raise FrameError("expected the answer to hello")
    welcome = decode_welcome(message)
    _check_welcome(welcome, me, node)
    stream.trust()
    return Peer(
        welcome.node, welcome.boot_id, welcome.version, stream.address, welcome.level, purpose
    )


def _check_welcome(welcome: Welcome, me: Identity, node: NodeId) -> None:
    if welcome.node != node:
        raise DeniedError(f"node {node} identifies itself as {welcome.node}")
    if welcome.cluster != me.cluster:
        raise ConflictError(f"node {node} belongs to cluster {welcome.cluster}")
    if welcome.version not in PROTOCOL_VERSIONS:
        raise ConflictError(f"node {node} chose version {welcome.version}, which was not offered")


async def welcome(
    stream: FrameStream,
    request: Request,
    me: Identity,
    certified: NodeId,
    admit: Callable[[NodeId], bool],
    check: Callable[[Peer], Awaitable[None]],
    limits: WireLimits,
) -> tuple[Peer, Purpose]:
    """Performs the server side of the handshake, given the connection's first request. If the peer
    is rejected, the error is sent to it and raised here."""
    try:
        hello, version = _accept_hello(request, me, certified, admit)
        peer = Peer(
            hello.node, hello.boot_id, version, stream.address, hello.level, hello.purpose, True
        )
        await check(peer)
    except VastskyError as error:
        await stream.send(encode_error(request.id, error, limits.frame_bytes))
        raise
    answer = Welcome(
        version=version, cluster=me.cluster, node=me.node, boot_id=me.boot_id, level=LEVEL
    )
    await stream.send(encode_result(request.id, answer, limits.frame_bytes))
    stream.trust()
    return peer, hello.purpose


def removal_message(node: NodeId) -> str:
    """Other refusals have the same code, so peers rely on this text."""
    return f"node {node} is no longer in the cluster"


def check_admission(
    node: NodeId, admit: Callable[[NodeId], bool], its_history: int | None, own_history: int
) -> None:
    """Raises DeniedError unless the node may connect. A node with another history is told so,
    because it may be leading a second cluster."""
    try:
        if admit(node):
            return
        refusal = DeniedError(
            removal_message(node),
            hint="if it was removed: run `apt purge vastskyd` on it (its disks are untouched), then"
            " reinstall and join again; if the manager's database was rebuilt while it was"
            " offline: run `vastskyctl cluster recover --again` on the manager to readmit it",
        )
    except DeniedError as error:
        refusal = error
    if its_history is not None and its_history < own_history:
        raise SupersededError(refusal.message, hint=refusal.hint)
    if its_history is not None and its_history > own_history:
        raise RivalError(refusal.message, hint=refusal.hint)
    raise refusal


def _accept_hello(
    request: Request, me: Identity, certified: NodeId, admit: Callable[[NodeId], bool]
) -> tuple[Hello, int]:
    if request.method != HELLO_METHOD:
        raise DeniedError("the first request must be hello")
    hello = decode_hello(request.params)
    if hello.node != certified:
        raise DeniedError(f"the certificate is for node {certified}, not for {hello.node!r}")
    if hello.cluster != me.cluster:
        raise ConflictError(f"this node belongs to cluster {me.cluster}")
    check_admission(certified, admit, hello.history, me.history)
    common = set(hello.versions) & set(PROTOCOL_VERSIONS)
    if not common:
        raise ConflictError(
            f"no common protocol version: {list(hello.versions)!r:.100} and "
            f"{list(PROTOCOL_VERSIONS)}",
            hint="install the same version of vastskyd on both; see `vastskyd --version`",
        )
    return hello, max(common)
