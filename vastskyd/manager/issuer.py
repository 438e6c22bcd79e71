"""The interface to the cluster's CA, which issues certificates and join tokens."""

from typing import Protocol

from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.ids import ClusterId, NodeId


class Issuer(Protocol):
    def issue(
        self, csr_pem: str, node: NodeId, addresses: tuple[str, ...], *, is_manager: bool = False
    ) -> str:
        """Returns a certificate for the node, as PEM."""

    def key_of(self, csr_pem: str) -> str:
        """Returns a digest of the request's public key. Only `issue` checks the private key."""

    def ca_pem(self) -> str: ...

    def token(
        self,
        cluster: ClusterId,
        manager: Node,
        secret: str,
        expires_s: float,
        roles: tuple[Role, ...],
        *others: Node,
    ) -> str:
        """Returns the token text that the user pastes on the new host. `others` are managers."""
