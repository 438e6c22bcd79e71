"""Implements `ClusterCa` and `Issuer` with the CA's files."""

import asyncio
from collections.abc import Callable, Mapping
from pathlib import Path

from vastskyd.manager.issuer import Issuer
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.errors import DamagedError, NotFoundError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.protocol.certificates import ClusterCas
from vastskyd.peers.authorities import Authorities, read_files, write_files
from vastskyd.peers.ca import csr_key, public_key_digest
from vastskyd.ports.host import Clock


class CaFiles:
    """The CA in a directory. `make_issuer` loads the signing CA."""

    def __init__(self, directory: Path, clock: Clock, make_issuer: Callable[[], Issuer]) -> None:
        self._directory = directory
        self._clock = clock
        self._make_issuer = make_issuer
        self._issuer = make_issuer()
        self._seen: ClusterCas | None = None
        self._checked: Mapping[str, str] = {}

    # --- manager.certificates.ClusterCa -----------------------------------------------------------

    async def read(self) -> ClusterCas:
        """Returns the CA certificates. They are cached, since nothing else writes the files."""
        if self._seen is None:
            self._seen = Authorities.load(self._directory).certificates()
        return self._seen

    async def begin(self, *, new_key: bool) -> None:
        def act(now: Authorities) -> None:
            now.begin(self._clock.now_s(), new_key=new_key)

        await self._do(act)

    async def promote(self) -> None:
        await self._do(Authorities.promote)

    async def forget(self) -> None:
        await self._do(Authorities.forget)

    async def texts(self) -> Mapping[str, str]:
        texts = await asyncio.to_thread(read_files, self._directory)
        if texts != self._checked:
            try:
                await asyncio.to_thread(Authorities.load, self._directory)
            except (NotFoundError, DamagedError):
                return {}
            self._checked = texts
        return texts

    async def adopt(self, texts: Mapping[str, str]) -> None:
        self._seen = None
        await asyncio.to_thread(write_files, self._directory, texts)
        self._issuer = self._make_issuer()

    async def _do(self, act: Callable[[Authorities], object]) -> None:
        self._seen = None
        await asyncio.to_thread(lambda: act(Authorities.load(self._directory)))
        self._issuer = self._make_issuer()

    # --- manager.issuer.Issuer -------------------------------------------------------------

    def issue(
        self, csr_pem: str, node: NodeId, addresses: tuple[str, ...], *, is_manager: bool = False
    ) -> str:
        return self._issuer.issue(csr_pem, node, addresses, is_manager=is_manager)

    def ca_pem(self) -> str:
        return self._issuer.ca_pem()

    def token(
        self,
        cluster: ClusterId,
        manager: Node,
        secret: str,
        expires_s: float,
        roles: tuple[Role, ...],
        *others: Node,
    ) -> str:
        return self._issuer.token(cluster, manager, secret, expires_s, roles, *others)

    def key_of(self, csr_pem: str) -> str:
        return public_key_digest(csr_key(csr_pem))
