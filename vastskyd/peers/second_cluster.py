"""Finds hosts that have this cluster's id and another CA, as when an old manager starts after
`cluster init --from-disks`.

Nothing here is authenticated, so the result may only be reported.
"""

import asyncio
from collections.abc import Callable, Iterable
from typing import Final

from cryptography import x509

from vastskyd.model.errors import DamagedError, VastskyError
from vastskyd.model.ids import ClusterId
from vastskyd.peers.ca import ca_name, issuer_of, life_of, parse_authorities, parse_certificate
from vastskyd.peers.join_client import unverified_ca
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.stream import open_stream
from vastskyd.peers.tls import NodeTls

_CALLERS_MAX: Final = 16


class SecondCluster:
    """An examination presents this host's certificate. The other host rejects it, and therefore
    examines this one in turn."""

    def __init__(self, cluster: ClusterId, tls: Callable[[], NodeTls], limits: WireLimits) -> None:
        self._cluster = cluster
        self._tls = tls
        self._limits = limits
        self._callers: set[str] = set()

    def rejected(self, address: str) -> None:
        """Notes a caller whose certificate was not accepted."""
        if len(self._callers) < _CALLERS_MAX:
            self._callers.add(address)

    async def find(self, hosts: Iterable[tuple[str, int]], port: int) -> list[tuple[str, int]]:
        """Examines these addresses and ports, and the latest callers at this host's own `port`."""
        asked = sorted({*hosts, *((each, port) for each in self._callers)})
        self._callers.clear()
        answers = await asyncio.gather(*(self._belongs(*each) for each in asked))
        return [each for each, belongs in zip(asked, answers, strict=True) if belongs]

    async def _belongs(self, address: str, port: int) -> bool:
        """A host that has only missed a new CA has an older certificate, and is no manager."""
        tls = self._tls()
        try:
            stream = await open_stream(address, port, tls.examining, None, self._limits)
            try:
                theirs = stream.peer_certificate()
            finally:
                await stream.close()
            if theirs is None or theirs.issuer != ca_name(self._cluster) or _is_own(theirs, tls):
                return False
            if life_of(theirs).begins_s <= life_of(parse_certificate(tls.certificate_pem)).begins_s:
                await unverified_ca(address, port, self._limits)  # other nodes refuse the request
        except (VastskyError, ValueError):
            return False
        return True


def _is_own(certificate: x509.Certificate, tls: NodeTls) -> bool:
    try:
        issuer_of(certificate, parse_authorities(tls.ca_pem))
    except DamagedError:
        return False
    return True
