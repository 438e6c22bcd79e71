"""Keeps a host's certificate and its CAs in files. Implements
certificate_renewal.OwnCertificate."""

import asyncio
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
from cryptography import x509

from vastskyd.model.errors import DECODE_ERRORS, DamagedError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import DAY_S, HostCertificates, day
from vastskyd.node.export_certificates import ServerCertificates
from vastskyd.peers import private_files
from vastskyd.peers.ca import (
    CA_CERT,
    NODE_CERT,
    NodeKey,
    certificate_pem,
    certified_node,
    fingerprint,
    issuer_of,
    life_of,
    names_manager,
    parse_authorities,
    parse_certificate,
)
from vastskyd.ports.host import Clock

MEMBERS: Final = "members.json"
_CLOCKS: Final = "check the clocks of this host and of the manager's host: `timedatectl`"


class CertificateFiles:
    """`key_pem` is the private key if it is a systemd credential; otherwise the key is in
    `directory`. `use` loads the files for new connections, and `cut` closes a session."""

    def __init__(
        self,
        node: NodeId,
        directory: Path,
        key_pem: str,
        clock: Clock,
        use: Callable[[], None],
        cut: Callable[[NodeId, str], None],
        servers: ServerCertificates | None = None,
    ) -> None:
        self._node = node
        self._directory = directory
        self._key_pem = key_pem
        self._clock = clock
        self._use = use
        self._servers = servers
        self.cut = cut
        self._writing = asyncio.Lock()

    async def read(self) -> HostCertificates:
        certificate = parse_certificate(self._text(NODE_CERT))
        authorities = parse_authorities(self._text(CA_CERT))
        return HostCertificates(
            life=life_of(certificate),
            issuer=fingerprint(issuer_of(certificate, authorities)),
            authorities=tuple(fingerprint(each) for each in authorities),
            is_manager=names_manager(certificate),
        )

    async def csr_pem(self) -> str:
        return self._key().csr_pem()

    async def renew(self, renewed: peer_requests.Renewed) -> None:
        """Installs a renewed certificate. Previously trusted CAs stay trusted until the manager
        removes them."""
        async with self._writing:
            certificate = parse_certificate(renewed.certificate_pem)
            if certified_node(certificate) != self._node:
                raise DamagedError(f"the manager's certificate is not for node {self._node}")
            own, new = await self.read(), parse_authorities(renewed.ca_pem)
            issuer, life = fingerprint(issuer_of(certificate, new)), life_of(certificate)
            now_s = self._clock.now_s()
            if now_s < life.begins_s:
                raise DamagedError(
                    f"the new certificate is not valid before {day(life.begins_s)}", hint=_CLOCKS
                )
            if life.is_over(now_s):
                raise DamagedError(
                    f"the new certificate expired on {day(life.ends_s)}", hint=_CLOCKS
                )
            is_later = life.ends_s >= own.life.ends_s + DAY_S or now_s < own.life.begins_s
            is_other = issuer != own.issuer or names_manager(certificate) != own.is_manager
            if not is_other and not is_later:
                raise DamagedError(
                    f"the new certificate would also expire on {day(life.ends_s)}", hint=_CLOCKS
                )
            known = (each for each in parse_authorities(self._text(CA_CERT)) if each not in new)
            await self._save(renewed.certificate_pem, (*new, *known))

    async def trust(self, authorities: tuple[str, ...]) -> None:
        async with self._writing:
            certificate = parse_certificate(self._text(NODE_CERT))
            trusted = parse_authorities("".join(authorities))
            if trusted != parse_authorities(self._text(CA_CERT)):
                await self._save(certificate_pem(certificate), trusted)

    async def old_servers(self) -> tuple[NodeId, ...]:
        if self._servers is None:
            return ()
        certificate = parse_certificate(self._text(NODE_CERT))
        return await self._servers.old(certificate, parse_authorities(self._text(CA_CERT)))

    async def renew_server(self, head: NodeId) -> None:
        if self._servers is not None:
            await self._servers.renew(head)

    def members(self) -> tuple[peer_requests.Belonging, ...]:
        return _read_members(self._directory)

    async def keep_members(self, members: tuple[peer_requests.Belonging, ...]) -> None:
        await asyncio.to_thread(_write_members, self._directory, members)

    async def _save(self, issued_pem: str, authorities: tuple[x509.Certificate, ...]) -> None:
        save = partial(self._key().save, keep_key=not self._key_pem)
        ca_pem = "".join(certificate_pem(each) for each in authorities)
        await asyncio.to_thread(save, self._directory, issued_pem, ca_pem)
        self._use()

    def _key(self) -> NodeKey:
        return NodeKey.parse(self._key_pem) if self._key_pem else NodeKey.load(self._directory)

    def _text(self, name: str) -> str:
        try:
            return (self._directory / name).read_text("ascii")
        except (OSError, UnicodeDecodeError) as error:
            raise NotFoundError(
                f"{self._directory / name} cannot be read: {error}",
                hint="restore the directory from a backup",
            ) from error


def forget_revoked_keys(directory: Path, manager: NodeId) -> None:
    """Lets a host that has joined again accept its manager, whose key may have become valid again
    while the host was off. Only that manager can send the current list."""
    before = _read_members(directory)
    now = tuple(msgspec.structs.replace(e, revoked=()) if e.node == manager else e for e in before)
    if now != before:
        _write_members(directory, now)


def _read_members(directory: Path) -> tuple[peer_requests.Belonging, ...]:
    try:
        content = (directory / MEMBERS).read_bytes()
        return msgspec.json.decode(content, type=tuple[peer_requests.Belonging, ...])
    except (OSError, *DECODE_ERRORS):  # the manager sends the list again
        return ()


def _write_members(directory: Path, members: tuple[peer_requests.Belonging, ...]) -> None:
    private_files.write(directory, {MEMBERS: msgspec.json.encode(members).decode("ascii")})
