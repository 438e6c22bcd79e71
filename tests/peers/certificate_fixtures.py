"""A manager that hosts can join, and power cuts during a certificate renewal."""

import os
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.peers.lab import CLUSTER, HOST, M1, NOW_S, Lab, Node, quick
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import DeniedError, NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import Join, Joined
from vastskyd.peers.ca import CertificateAuthority
from vastskyd.peers.join_token import JoinToken
from vastskyd.peers.limits import WireLimits

SECRET = "the-secret"
# System calls that change files or make changes durable, and those that need free space.
CALLS = ("open", "fsync", "replace", "unlink", "symlink")
ROOM = ("open", "fsync")


class Registrar:
    """Answers requests to join as a manager does."""

    def __init__(self, ca: CertificateAuthority) -> None:
        self.ca = ca
        self.seen: list[tuple[Join, str]] = []
        self.names_it: NodeId | None = None
        self.answers_ca = ca.certificate_pem

    async def on_join(self, request: Join, address: str) -> Joined:
        self.seen.append((request, address))
        if request.secret != SECRET:
            raise DeniedError("the token is not valid")
        if request.rack == "bug":
            raise ValueError("secret insides")
        node = self.names_it or request.node
        return Joined(
            cluster=CLUSTER,
            cluster_name="test",
            node=node,
            manager=M1,
            manager_addresses=(HOST,),
            manager_port=1,
            roles=request.roles,
            certificate_pem=self.ca.issue(request.csr_pem, node, request.addresses, NOW_S),
            ca_pem=self.answers_ca,
        )


def token_for(lab: Lab, node: Node, **changes: Any) -> JoinToken:
    members: dict[str, Any] = {
        "ca_fingerprint": lab.ca.fingerprint,
        "cluster": CLUSTER,
        "manager": M1,
        "addresses": (HOST,),
        "port": node.hub.port,
        "secret": SECRET,
        "expires_s": NOW_S + 3600,
        "roles": (Role.STORAGE,),
    }
    return JoinToken(**{**members, **changes})


async def manager_of(lab: Lab, limits: WireLimits | None = None) -> tuple[Node, Registrar]:
    registrar = Registrar(lab.ca)
    return await lab.node(M1, on_join=registrar.on_join, limits=limits or quick()), registrar


class PowerCut(BaseException):
    """Not an Exception, so that no cleanup code handles it."""


def failing_at(patch: pytest.MonkeyPatch, number: int, error: BaseException) -> Callable[[], bool]:
    """Has system call number `number` and all later ones fail. Returns a function that tells
    whether that happened."""
    seen = 0

    def counted(real: Callable[..., Any]) -> Callable[..., Any]:
        def call(*given: Any, **named: Any) -> Any:
            nonlocal seen
            seen += 1
            if seen >= number:
                raise error
            return real(*given, **named)

        return call

    for name in CALLS if isinstance(error, PowerCut) else ROOM:
        patch.setattr(os, name, counted(getattr(os, name)))
    return lambda: seen >= number


def interrupted(error: Callable[[], BaseException], save: Callable[[], object]) -> Iterator[bool]:
    """Repeats `save`, and interrupts it one call later each time, until it completes."""
    for number in range(1, 200):
        with pytest.MonkeyPatch.context() as patch:
            was_cut = failing_at(patch, number, error())
            try:
                save()
            except (PowerCut, NoSpaceError):
                assert was_cut()
        yield was_cut()
        if not was_cut():
            return
    pytest.fail("it never came through")
