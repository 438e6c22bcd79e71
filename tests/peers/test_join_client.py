"""Joins hosts with a token, and refuses other requests of hosts without a certificate."""

import asyncio
from typing import Any

import pytest

from tests.peers.certificate_fixtures import SECRET, Registrar, manager_of, token_for
from tests.peers.lab import (
    BOUND_S,
    CLUSTER,
    HOST,
    M1,
    NOW_S,
    S1,
    S2,
    Lab,
    Raw,
    quick,
    soon,
    until,
)
from vastskyd.model.api.requests import Done
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import (
    DamagedError,
    DeniedError,
    FailedError,
    InvalidError,
    UnreachableError,
)
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.protocol.peer_requests import BY_METHOD, Join, Joined, Ping
from vastskyd.peers.ca import CertificateAuthority, NodeKey
from vastskyd.peers.join_client import Applicant, join
from vastskyd.peers.join_token import JoinToken, parse_token

DAY_S = 86_400.0


def applicant(**changes: Any) -> Applicant:
    members = {"node": S1, "roles": (Role.STORAGE,), "addresses": (HOST,), "port": 8884}
    return Applicant(**{**members, **changes})


async def enter(token: JoinToken, who: Applicant, key: NodeKey) -> Joined:
    return await soon(join(token, who, key, now_s=NOW_S, limits=quick()))


async def test_a_host_joins_and_has_a_session(lab: Lab) -> None:
    manager, registrar = await manager_of(lab)
    key = NodeKey.create()
    token = parse_token(token_for(lab, manager).encode())
    joined = await enter(token, applicant(rack="r1"), key)
    ((request, address),) = registrar.seen
    assert (request.node, request.rack, address) == (S1, "r1", HOST)
    key.save(lab.directory / "joined", joined.certificate_pem, joined.ca_pem)
    storage = await lab.node(S1, directory=lab.directory / "joined")
    storage.hub.keep(M1, (HOST,), manager.hub.port)
    await until(lambda: M1 in storage.hub.connected())
    assert await storage.hub.call(M1, Ping(), BOUND_S) == Done()
    assert not lab.log.events("refused")


async def test_a_join_tries_the_next_address(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    token = token_for(lab, manager, addresses=("127.0.0.2", HOST))
    assert (await enter(token, applicant(), NodeKey.create())).node == S1


@pytest.mark.parametrize("address", [HOST, "127.0.0.2"], ids=["no-manager", "down"])
async def test_a_join_tries_the_other_managers(lab: Lab, address: str) -> None:
    manager, _ = await manager_of(lab)
    former, others = await lab.node(S2), ((M1, (HOST,), manager.hub.port),)
    token = token_for(lab, former, manager=S2, addresses=(address,), others=others)
    assert (await enter(parse_token(token.encode()), applicant(), NodeKey.create())).node == S1


async def test_the_secret_never_reaches_another_ca(lab: Lab) -> None:
    other = CertificateAuthority.create(CLUSTER, NOW_S)
    registrar = Registrar(other)
    directory = lab.enrol(M1, ca=other)
    impostor = await lab.node(M1, directory=directory, on_join=registrar.on_join)
    with pytest.raises(UnreachableError, match="new CA"):
        await enter(token_for(lab, impostor), applicant(), NodeKey.create())
    # The CA's certificate is public, so an impostor can send the right one.
    (directory / "ca-cert.pem").write_text(lab.ca.certificate_pem)
    impostor.hub.reload_tls()
    with pytest.raises(UnreachableError, match="is not node m1"):
        await enter(token_for(lab, impostor), applicant(), NodeKey.create())
    assert registrar.seen == []


async def test_the_secret_never_reaches_another_node_of_the_cluster(lab: Lab) -> None:
    registrar = Registrar(lab.ca)
    other = await lab.node(S2, on_join=registrar.on_join)
    with pytest.raises(UnreachableError, match="is not node m1"):
        await enter(token_for(lab, other), applicant(), NodeKey.create())
    assert registrar.seen == []


async def test_a_wrong_secret_is_denied_and_an_old_token_explained(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    with pytest.raises(DeniedError, match="not valid") as caught:
        await enter(token_for(lab, manager, secret="x"), applicant(), NodeKey.create())
    assert caught.value.hint == ""
    old = token_for(lab, manager, secret="x", expires_s=NOW_S - 1)
    with pytest.raises(DeniedError, match=r"expired at .* UTC; this host's clock shows .* UTC"):
        await enter(old, applicant(), NodeKey.create())


async def test_token_expiry_uses_the_managers_clock(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    token = token_for(lab, manager, expires_s=NOW_S - 1)
    assert (await enter(token, applicant(), NodeKey.create())).node == S1


async def test_only_a_manager_lets_hosts_join(lab: Lab) -> None:
    node = await lab.node(M1)
    with pytest.raises(UnreachableError, match="not the manager"):
        await enter(token_for(lab, node), applicant(), NodeKey.create())


async def test_mismatched_join_answer_is_rejected(lab: Lab) -> None:
    manager, registrar = await manager_of(lab)
    token = token_for(lab, manager)
    registrar.names_it = S2
    with pytest.raises(DamagedError, match="not for node s1"):
        await enter(token, applicant(), NodeKey.create())
    registrar.names_it = None
    registrar.answers_ca = CertificateAuthority.create(CLUSTER, NOW_S).certificate_pem
    with pytest.raises(DamagedError, match="different CA"):
        await enter(token, applicant(), NodeKey.create())
    registrar.ca = CertificateAuthority.create(CLUSTER, NOW_S)
    with pytest.raises(DamagedError, match="not issued by"):
        await enter(token, applicant(), NodeKey.create())


@pytest.mark.parametrize("off_by_days", [10, -7 * 365])
async def test_large_clock_skew_is_reported(lab: Lab, off_by_days: int) -> None:
    """By the host's clock the manager's certificate is not valid."""
    directory = lab.enrol(M1, now_s=NOW_S + off_by_days * DAY_S)
    manager = await lab.node(M1, directory=directory, on_join=Registrar(lab.ca).on_join)
    with pytest.raises(UnreachableError, match=r"clock shows .*; the token is valid until"):
        await enter(token_for(lab, manager), applicant(), NodeKey.create())


async def test_manager_may_rename_a_node_derived_from_a_host_name(lab: Lab) -> None:
    manager, registrar = await manager_of(lab)
    token = token_for(lab, manager)
    registrar.names_it = S2
    joined = await enter(token, applicant(host="s1.site-b"), NodeKey.create())
    assert joined.node == S2
    assert registrar.seen[-1][0].host == "s1.site-b"


async def test_internal_join_error_hides_its_details(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    with pytest.raises(FailedError, match="internal error"):
        await enter(token_for(lab, manager), applicant(rack="bug"), NodeKey.create())
    assert len(lab.log.events("join-bug")) == 1


async def test_unreachable_manager(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    token = token_for(lab, manager)
    await manager.hub.stop()
    with pytest.raises(UnreachableError, match="manager cannot be reached") as caught:
        await enter(token, applicant(), NodeKey.create())
    assert str(token.port) in caught.value.hint


# --- hosts without a certificate ---


@pytest.mark.parametrize("method", [*sorted(set(BY_METHOD) - {"join"}), "hello", "no_such_thing"])
async def test_anonymous_hosts_may_ask_for_nothing_else(lab: Lab, method: str) -> None:
    manager, _ = await manager_of(lab)
    raw = await lab.raw(manager, directory=None)
    assert (await raw.ask(method, {}))[2][0] == "Denied"
    assert await raw.is_cut()
    assert manager.seen == []


@pytest.mark.parametrize(
    "changes",
    [
        {"node": "Not A Node"},
        {"addresses": []},
        {"addresses": ["somewhere"]},
        {"addresses": [HOST, "0.0.0.0"]},
        {"port": 0},
        {"port": 65536},
        {"roles": ["king"]},
        {"secret": None},
        {"more": 1},
    ],
)
async def test_a_malformed_join_never_reaches_the_manager(
    lab: Lab, changes: dict[str, Any]
) -> None:
    manager, registrar = await manager_of(lab)
    raw = await lab.raw(manager, directory=None)
    members = {
        "secret": SECRET,
        "node": "s1",
        "roles": ["storage"],
        "addresses": [HOST],
        "port": 8884,
        "rack": "",
        "csr_pem": NodeKey.create().csr_pem(),
    }
    assert (await raw.ask("join", {**members, **changes}))[2][0] == "Invalid"
    assert await raw.is_cut()
    assert registrar.seen == []


async def test_anonymous_hosts_get_two_requests(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    raw = await lab.raw(manager, directory=None)
    for _ in range(2):
        assert (await raw.ask("fetch_ca", {}))[3] == {"ca_pem": lab.ca.certificate_pem}
    assert await raw.is_cut()


async def test_anonymous_connections_are_limited_in_number_and_time(lab: Lab) -> None:
    manager, _ = await manager_of(lab, quick(anonymous=2, anonymous_s=0.5))
    waiting = [await lab.raw(manager, directory=None) for _ in range(2)]
    one_more = await lab.raw(manager, directory=None)
    assert await one_more.is_cut()
    member = await lab.greeted(manager, S2)
    assert (await member.ask("ping", {}))[2] is None
    assert await soon(asyncio.gather(*(raw.is_cut() for raw in waiting))) == [True, True]
    assert (await (await lab.raw(manager, directory=None)).ask("fetch_ca", {}))[2] is None


async def test_a_host_without_tls_gets_nothing(lab: Lab) -> None:
    manager, _ = await manager_of(lab)
    raw = await Raw.connect(manager.hub.port, None, None)
    raw.send([0, 1, "fetch_ca", [{}]])
    assert await raw.is_cut()
    await raw.close()


async def test_a_host_sends_its_level_unless_the_manager_rejects_it(lab: Lab) -> None:
    levels = []

    async def previous_release(request: Join, address: str) -> Joined:
        levels.append(request.level)
        if request.level:
            raise InvalidError("join: Object contains unknown field `level`")
        return await registrar.on_join(request, address)

    registrar = Registrar(lab.ca)
    manager = await lab.node(M1, on_join=previous_release)
    assert (await enter(token_for(lab, manager), applicant(), NodeKey.create())).node == S1
    assert levels == [LEVEL, 0]
