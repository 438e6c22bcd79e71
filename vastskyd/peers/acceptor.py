"""Accepts and authenticates connections. Each becomes a session or a join request, or is closed."""

import asyncio
import socket
import ssl
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial

import msgspec
from cryptography import x509

from vastskyd.model.cluster.network import PORT_MAX, own_address
from vastskyd.model.errors import (
    DeniedError,
    FailedError,
    InvalidError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import NodeId, node_id
from vastskyd.model.protocol.certificates import ShownCertificate
from vastskyd.model.protocol.peer_requests import Join, Joined
from vastskyd.model.record import Record
from vastskyd.peers.ca import shown_by
from vastskyd.peers.framing import FrameError, Request, decode_message
from vastskyd.peers.hello import Identity, Peer, welcome
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.messages import (
    Ca,
    FetchCa,
    Purpose,
    decode_anonymous_request,
    encode_error,
    encode_result,
    is_anonymous_method,
)
from vastskyd.peers.rate_limited_log import RateLimitedLog
from vastskyd.peers.rival_hosts import RivalHosts
from vastskyd.peers.second_cluster import SecondCluster
from vastskyd.peers.stream import FrameStream, accept_stream, peer_address
from vastskyd.peers.tls import NodeTls
from vastskyd.ports.tasks import cancel_all

OnJoin = Callable[[Join, str], Awaitable[Joined]]
Met = Callable[[ShownCertificate], None]


class AcceptorOptions(msgspec.Struct, frozen=True):
    """`tls` returns the current TLS contexts. `admit` returns whether an authenticated node is
    still a member. `adopt` takes over a stream after its hello. `met` receives the certificate of
    each connecting member and `check` its hello; both raise DeniedError to reject it. `on_join` is
    set only on the manager."""

    me: Identity
    limits: WireLimits
    log: RateLimitedLog
    tls: Callable[[], NodeTls]
    admit: Callable[[NodeId], bool]
    check: Callable[[Peer], Awaitable[None]]
    adopt: Callable[[FrameStream, Peer], object]
    on_join: OnJoin | None
    met: Met = lambda _: None


class Acceptor:
    """Listens from `open` to `close`. Limits the number and lifetime of unauthenticated
    connections."""

    def __init__(self, options: AcceptorOptions) -> None:
        self._options = options
        self._limits = options.limits
        self._log = options.log
        self._tasks: set[asyncio.Task[None]] = set()
        self._unauthenticated: Counter[str] = Counter()
        # A task that is cancelled before it has started cannot close its connection.
        self._unserved: set[socket.socket] = set()
        self._anonymous = 0
        self._listener: socket.socket | None = None
        self._pause: asyncio.TimerHandle | None = None
        self.port = 0
        self.rivals = RivalHosts()
        self.second_cluster = SecondCluster(options.me.cluster, options.tls, options.limits)

    def open(self, host: str, port: int) -> None:
        """Listens on all addresses if `host` is empty. Raises OSError if the port is taken."""
        self._listener = _listen(host, port, self._limits.backlog)
        self.port = self._listener.getsockname()[1]
        self._resume(self._listener)

    async def close(self) -> None:
        listener, self._listener = self._listener, None
        if listener is not None:
            asyncio.get_running_loop().remove_reader(listener)
            listener.close()
        if self._pause is not None:
            self._pause.cancel()
        while self._unserved:
            self._unserved.pop().close()
        await cancel_all(*self._tasks)

    def _spawn(self, coroutine: Coroutine[None, None, None], name: str) -> None:
        task = asyncio.create_task(coroutine, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _resume(self, listener: socket.socket) -> None:
        # loop.sock_accept is avoided: it loses an accepted connection if cancelled at the wrong
        # moment.
        asyncio.get_running_loop().add_reader(listener, self._accept, listener)

    def _accept(self, listener: socket.socket) -> None:
        try:
            connection, name = listener.accept()
        except (BlockingIOError, ConnectionAbortedError):  # the peer has closed it already
            return
        except OSError as error:
            self._log.problem("accept", "listener", f"cannot accept: {error}")
            loop = asyncio.get_running_loop()
            loop.remove_reader(listener)
            self._pause = loop.call_later(self._limits.accept_pause_s, self._resume, listener)
            return
        connection.setblocking(False)
        address = peer_address(name)
        if self._is_full(address):
            self._log.problem("refused", address, "too many unauthenticated connections")
            connection.close()
            return
        self._unauthenticated[address] += 1
        self._unserved.add(connection)
        self._spawn(self._receive(connection, address), f"receiving {address}")

    def _is_full(self, address: str) -> bool:
        if self._unauthenticated[address] >= self._limits.unauthenticated_per_address:
            return True
        return self._unauthenticated.total() >= self._limits.unauthenticated

    async def _receive(self, connection: socket.socket, address: str) -> None:
        """Serves the connection until it is closed or has become a session."""
        self._unserved.discard(connection)
        try:
            stream = await accept_stream(connection, self._options.tls().server, self._limits)
            adopted = False
            try:
                adopted = await self._serve_stream(stream)
            finally:
                if not adopted:
                    await stream.close()
        except VastskyError as error:
            if isinstance(error.__cause__, ssl.SSLCertVerificationError):
                self.second_cluster.rejected(address)
            # Heads connect and close at once to find out whether this host is alive.
            is_probe = isinstance(error.__cause__, ConnectionResetError)
            is_probe &= not str(error.__cause__)
            (self._log.detail if is_probe else self._log.problem)("refused", address, error.message)
        except Exception:  # noqa: BLE001 - logged; other connections must still be accepted
            self._log.internal_error("accept-bug", address, "receiving a connection failed")
        finally:
            self._unauthenticated[address] -= 1
            self._unauthenticated += Counter()  # removes zeros, so that addresses do not accumulate

    async def _serve_stream(self, stream: FrameStream) -> bool:
        """Returns whether the stream has become a session."""
        certified, certificate = stream.peer_node(), stream.peer_certificate()
        if certified is None or certificate is None:
            await self._serve_anonymous(stream)
            return False
        try:
            async with asyncio.timeout(self._limits.hello_s):
                request = await _receive_request(stream, self._limits.hello_s)
                with self.rivals.handshake(certified):
                    peer, purpose = await welcome(
                        stream,
                        request,
                        self._options.me,
                        certified,
                        partial(self._admit, certificate),
                        self._options.check,
                        self._limits,
                    )
        except TimeoutError as error:
            raise UnreachableError("timed out waiting for its hello") from error
        if purpose is Purpose.PROBE:
            return False
        self._options.adopt(stream, peer)
        return True

    def _admit(self, certificate: x509.Certificate, node: NodeId) -> bool:
        if not self._options.admit(node):
            return False
        self._options.met(shown_by(certificate, node))
        return True

    # --- hosts without a certificate ---

    async def _serve_anonymous(self, stream: FrameStream) -> None:
        if self._anonymous >= self._limits.anonymous:
            raise DeniedError("too many concurrent connections without a certificate")
        self._anonymous += 1
        try:
            async with asyncio.timeout(self._limits.anonymous_s):
                await self._serve_anonymous_request(await self._request(stream), stream)
                for _ in range(self._limits.anonymous_requests - 1):
                    try:
                        request = await self._request(stream)
                    except UnreachableError:  # the host has no further request
                        return
                    await self._serve_anonymous_request(request, stream)
        except TimeoutError as error:
            raise UnreachableError("a connection without a certificate timed out") from error
        finally:
            self._anonymous -= 1

    async def _request(self, stream: FrameStream) -> Request:
        return await _receive_request(stream, self._limits.anonymous_s)

    async def _serve_anonymous_request(self, request: Request, stream: FrameStream) -> None:
        limit_bytes = self._limits.frame_bytes
        try:
            if not is_anonymous_method(request.method):
                raise DeniedError(
                    f"{request.method} needs a certificate of this cluster",
                    hint="join the cluster first, with `vastskyctl join TOKEN`",
                )
            record = decode_anonymous_request(request.method, request.params)
            answer = await self._answer_anonymous(record, stream.address)
        except VastskyError as error:
            await stream.send(encode_error(request.id, error, limit_bytes))
            raise
        await stream.send(encode_result(request.id, answer, limit_bytes))

    async def _answer_anonymous(self, request: Record, address: str) -> Record:
        on_join = self._options.on_join
        if on_join is None:
            raise DeniedError(
                "this node is not the manager",
                hint="create a new token for the current manager: `vastskyctl cluster token`",
            )
        if isinstance(request, FetchCa):
            return Ca(ca_pem=self._options.tls().ca_pem)
        if not isinstance(request, Join):
            raise TypeError(f"{type(request).__name__} is not an anonymous request")
        _check_join(request)
        try:
            joined = await on_join(request, address)
        except VastskyError:
            raise
        except Exception as error:
            self._log.internal_error("join-bug", address, f"the join of {request.node} failed")
            raise FailedError(
                "internal error", hint="see `journalctl -u vastskyd` on the manager"
            ) from error
        self._log.event("joined", address, f"joined as node {joined.node}")
        return joined


async def _receive_request(stream: FrameStream, idle_s: float) -> Request:
    message = decode_message(await stream.receive(idle_s))
    if not isinstance(message, Request):
        raise FrameError("the message is not a request")
    return message


def _check_join(request: Join) -> None:
    node_id(request.node)
    if not request.addresses or not 1 <= request.port <= PORT_MAX:
        raise InvalidError("a node needs an address and a port")
    for address in request.addresses:
        own_address(address)


def _listen(host: str, port: int, backlog: int) -> socket.socket:
    if host:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        listener = socket.create_server((host, port), family=family, backlog=backlog)
    else:
        listener = _listen_everywhere(port, backlog)
    listener.setblocking(False)
    return listener


def _listen_everywhere(port: int, backlog: int) -> socket.socket:
    if not socket.has_dualstack_ipv6():
        return socket.create_server(("", port), backlog=backlog)
    return socket.create_server(
        ("", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=backlog
    )
