"""Joins a cluster: exchanges a token for a certificate.

The first connection is not trusted. It only fetches the CA's certificate, which must have the
fingerprint in the token. The second connection accepts only that CA and a manager named in the
token, and carries the secret.
"""

import asyncio
from contextlib import suppress

import msgspec
from cryptography import x509

from vastskyd.model.cluster.network import with_port
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import (
    DamagedError,
    DeniedError,
    InvalidError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import NodeId, node_id
from vastskyd.model.protocol import previous_release
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.protocol.peer_requests import Join, Joined
from vastskyd.model.record import Record
from vastskyd.model.times import shown_time
from vastskyd.peers.ca import (
    NodeKey,
    certificate_pem,
    certified_node,
    check_certificate_key,
    check_issued,
    fingerprint,
    parse_certificate,
)
from vastskyd.peers.dialer import first_stream
from vastskyd.peers.framing import FrameError, Response, decode_message
from vastskyd.peers.join_token import JoinToken
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.messages import Ca, FetchCa, decode_answer, encode_request
from vastskyd.peers.stream import FrameStream, open_stream
from vastskyd.peers.tls import joining_context, unverified_context

_ID = 1
# Messages of OpenSSL (X509_verify_cert_error_string).
_WRONG_TIME = ("certificate is not yet valid", "certificate has expired")


class Applicant(msgspec.Struct, frozen=True):
    """The joining host and the properties it asks for. `host` is the host name from which `node`
    was derived; if it is set, the manager may choose a different node name."""

    node: NodeId
    roles: tuple[Role, ...]
    addresses: tuple[str, ...]
    port: int
    rack: str = ""
    host: str = ""
    replace: bool = False
    survivor: bool = False


async def join(
    token: JoinToken,
    applicant: Applicant,
    key: NodeKey,
    *,
    now_s: float,
    limits: WireLimits | None = None,
) -> Joined:
    """Returns the manager's answer after checking that the certificate was issued by the token's
    CA, for this key and this node. Writes nothing."""
    bounds = limits or WireLimits()
    request = Join(
        secret=token.secret,
        node=applicant.node,
        roles=applicant.roles,
        addresses=applicant.addresses,
        port=applicant.port,
        rack=applicant.rack,
        csr_pem=key.csr_pem(),
        host=applicant.host,
        replace=applicant.replace,
        survivor=applicant.survivor,
        level=LEVEL,
    )
    try:
        joined, ca_pem = await _apply_at_any_level(token, request, now_s, bounds)
    except DeniedError as error:
        expired = shown_time(token.expires_s)
        if not token.is_expired(now_s) or expired in error.message:
            raise
        raise DeniedError(
            f"{error.message}: it expired at {expired}; this host's clock shows"
            f" {shown_time(now_s)}",
            hint=error.hint or "create a new token on a cluster host: `vastskyctl cluster token`",
        ) from error
    _check_joined(joined, applicant, key, ca_pem)
    return joined


async def _apply_at_any_level(
    token: JoinToken, request: Join, now_s: float, limits: WireLimits
) -> tuple[Joined, str]:
    try:
        return await _apply(token, request, now_s, limits)
    except InvalidError:
        request = msgspec.structs.replace(request, **previous_release.JOIN_WITHOUT_LEVEL)
        return await _apply(token, request, now_s, limits)


async def _apply(
    token: JoinToken, request: Join, now_s: float, limits: WireLimits
) -> tuple[Joined, str]:
    """Returns the manager's answer and the CA's certificate."""
    stream, ca_pem = await _any_manager(token, now_s, limits)
    try:
        joined = await _ask(stream, request, limits)
    finally:
        await stream.close()
    if not isinstance(joined, Joined):
        raise TypeError(f"join is answered by {type(joined).__name__}")
    return joined, ca_pem


def _check_joined(joined: Joined, applicant: Applicant, key: NodeKey, ca_pem: str) -> None:
    certificate = parse_certificate(joined.certificate_pem)
    check_issued(certificate, parse_certificate(ca_pem))
    check_certificate_key(certificate, key)
    if fingerprint(parse_certificate(joined.ca_pem)) != fingerprint(parse_certificate(ca_pem)):
        raise DamagedError("the manager sent a different CA than it uses")
    if joined.node != applicant.node and not applicant.host:
        raise DamagedError(f"the manager's certificate is not for node {applicant.node}")
    if certified_node(certificate) != node_id(joined.node):
        raise DamagedError(f"the manager's certificate is not for node {joined.node}")


async def _any_manager(
    token: JoinToken, now_s: float, limits: WireLimits
) -> tuple[FrameStream, str]:
    """Tries the token's managers in turn. Raises the first one's error if none accepts."""
    try:
        return await _trusted_stream(token, now_s, limits)
    except UnreachableError:
        for node, addresses, port in token.others:
            other = msgspec.structs.replace(token, manager=node, addresses=addresses, port=port)
            with suppress(UnreachableError):
                return await _trusted_stream(other, now_s, limits)
        raise


async def _trusted_stream(
    token: JoinToken, now_s: float, limits: WireLimits
) -> tuple[FrameStream, str]:
    """Connects to the token's manager. Returns the connection and the CA's certificate."""
    found: dict[FrameStream, str] = {}

    async def prove(address: str) -> FrameStream:
        ca_pem = await _fetch_ca(token, address, limits)
        context = joining_context(ca_pem)
        stream = await open_stream(address, token.port, context, token.manager, limits)
        found[stream] = ca_pem
        return stream

    try:
        stream = await first_stream(token.addresses, prove, limits.stagger_s)
    except VastskyError as error:
        if any(text in error.message for text in _WRONG_TIME):
            raise UnreachableError(
                f"this host's clock shows {shown_time(now_s)}, at which the manager's certificate"
                f" is not valid; the token is valid until {shown_time(token.expires_s)}",
                hint="correct the clock (see `timedatectl`) and try again",
            ) from error
        raise UnreachableError(
            f"the manager cannot be reached: {error.message}",
            hint="check `systemctl status vastskyd` on the manager; if it is running, open"
            f" TCP port {token.port} of {', '.join(token.addresses)} to this host; if another"
            " manager has taken over, create a new token",
        ) from error
    return stream, found[stream]


async def unverified_ca(address: str, port: int, limits: WireLimits) -> x509.Certificate:
    """Returns only the CA's certificate, because the rest of the answer is not authenticated."""
    stream = await open_stream(address, port, unverified_context(), None, limits)
    try:
        answer = await _ask(stream, FetchCa(), limits)
    finally:
        stream.abort()
    if not isinstance(answer, Ca):
        raise TypeError(f"fetch_ca is answered by {type(answer).__name__}")
    return parse_certificate(answer.ca_pem)


async def _fetch_ca(token: JoinToken, address: str, limits: WireLimits) -> str:
    certificate = await unverified_ca(address, token.port, limits)
    if fingerprint(certificate) != token.ca_fingerprint:
        where = with_port(address, token.port)
        raise DeniedError(
            f"{where} is not in the token's cluster, or the cluster has a new CA:"
            " in that case create a new token with `vastskyctl cluster token`"
        )
    return certificate_pem(certificate)


async def _ask(stream: FrameStream, request: Record, limits: WireLimits) -> Record:
    try:
        async with asyncio.timeout(limits.anonymous_s):
            await stream.send(encode_request(_ID, request, limits.unauthenticated_frame_bytes))
            message = decode_message(await stream.receive(limits.anonymous_s))
    except TimeoutError as error:
        raise UnreachableError("the manager did not answer in time") from error
    if not isinstance(message, Response) or message.id != _ID:
        raise FrameError("the message is not an answer")
    return decode_answer(type(request), message)
