"""Finds export servers whose certificates are outdated, and restarts them.

Export servers read their certificates only when they start, and run for years. QEMU cannot reload
them: it removed the property `loaded` of TLS credentials in 9.2, and `display-reload` is for VNC.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from cryptography import x509

from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import VastskyError
from vastskyd.model.export_names import export_unit
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.certificates import WARNED_S
from vastskyd.peers.ca import (
    CA_CERT,
    NODE_CERT,
    check_issued,
    life_of,
    parse_authorities,
    parse_certificate,
    public_key_digest,
)
from vastskyd.ports.host import Clock
from vastskyd.ports.transport import Target

_STOP_TIMEOUT_S = 45.0

_SHOW_TIMEOUT_S = 5.0
_PROC = Path("/proc")


class Outcome(Protocol):
    @property
    def output(self) -> str: ...


Run = Callable[[tuple[str, ...], float], Awaitable[Outcome]]


class ServerCertificates:
    """`runtime_dir` is /run/vastsky. A server's certificates are read through its process, because
    systemd may hide the credentials of other units."""

    def __init__(
        self,
        exports: Target,
        runtime_dir: Path,
        clock: Clock,
        run: Run,
        proc: Path = _PROC,
        uses: Target | None = None,
    ) -> None:
        self._targets = (exports,) if uses is None else (exports, uses)
        self._runtime_dir = runtime_dir
        self._clock = clock
        self._run = run
        self._proc = proc

    async def old(
        self, certificate: x509.Certificate, authorities: tuple[x509.Certificate, ...]
    ) -> tuple[NodeId, ...]:
        """Returns the heads whose export server should be restarted to use these certificates."""
        found = []
        for server in [each for target in self._targets for each in await target.running()]:
            if server.encryption is Encryption.TLS:
                directory = await self._credentials(server.head)
                if self._is_old(server.head, directory, certificate, authorities):
                    found.append(server.head)
        return tuple(found)

    async def stop_foreign(self, tls: Path) -> None:
        """Stops the servers that share no CA with this host, whose certificates are in `tls`. They
        refuse all connections, so volumes cannot become redundant first, as in a CA rotation."""
        own = _keys(parse_authorities((tls / CA_CERT).read_text("ascii")))
        for server in [each for target in self._targets for each in await target.running()]:
            if server.encryption is Encryption.TLS:
                path = await self._credentials(server.head) / CA_CERT
                with suppress(OSError):  # it has just exited
                    if own.isdisjoint(_keys(parse_authorities(path.read_text("ascii")))):
                        await self.renew(server.head)

    async def _credentials(self, head: NodeId) -> Path:
        unit = export_unit(head)
        outcome = await self._run(("systemctl", "show", "-P", "MainPID", unit), _SHOW_TIMEOUT_S)
        return self._proc / outcome.output.strip() / "root/run/credentials" / unit

    def _is_old(
        self,
        head: NodeId,
        directory: Path,
        certificate: x509.Certificate,
        authorities: tuple[x509.Certificate, ...],
    ) -> bool:
        try:
            current = parse_certificate((directory / NODE_CERT).read_text("ascii"))
            trusted = parse_authorities((directory / CA_CERT).read_text("ascii"))
        except (OSError, UnicodeDecodeError, VastskyError):
            return self._is_older_than_cas(head)
        if not _keys(authorities) <= _keys(trusted):
            return True
        # A restart helps only if the host's current certificate expires later.
        ends_s, own_ends_s = life_of(current).ends_s, life_of(certificate).ends_s
        if ends_s < own_ends_s and ends_s - self._clock.now_s() < WARNED_S:
            return True
        signs = authorities[0]
        return _signed(signs, certificate) and not _signed(signs, current)

    def _is_older_than_cas(self, head: NodeId) -> bool:
        """Returns whether the server started before the current CA file was written."""
        try:
            began_s = (self._runtime_dir / "export" / head / "qmp").stat().st_mtime
            return began_s < (self._runtime_dir / "tls" / CA_CERT).stat().st_mtime
        except OSError:
            return False

    async def renew(self, head: NodeId) -> None:
        """Stops the server. The storage role starts it again with all its exports, and the head
        that of a shared volume when its user reconnects."""
        await self._run(("systemctl", "stop", export_unit(head)), _STOP_TIMEOUT_S)


def _keys(authorities: tuple[x509.Certificate, ...]) -> set[str]:
    return {public_key_digest(each.public_key()) for each in authorities}


def _signed(ca: x509.Certificate, certificate: x509.Certificate) -> bool:
    try:
        check_issued(certificate, ca)
    except VastskyError:
        return False
    return True
