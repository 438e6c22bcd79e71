"""Starts hosts with credentials and certificates: over real TLS, without kernel calls."""

import asyncio
import logging
import stat
from pathlib import Path

import msgspec
import pytest

from tests.fakes.addresses import FakeAddresses
from tests.kernel.calls_here import CallsHere
from tests.node.daemon_fixtures import Booting, config, given
from tests.peers.certificate_fixtures import manager_of, token_for
from tests.peers.lab import HOST, M1, NOW_S, S1, Lab, soon, until
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, DamagedError, InvalidError, NotFoundError
from vastskyd.model.protocol.certificates import DAY_S
from vastskyd.node import bootstrap
from vastskyd.node.credentials import Credentials
from vastskyd.node.daemon import Host
from vastskyd.peers.ca import NodeKey, key_pem, life_of, parse_certificate
from vastskyd.store import identity_file as identities

YEAR_S = 365 * DAY_S


async def test_a_host_joins_by_its_credentials_at_first_boot(lab: Lab, tmp_path: Path) -> None:
    manager, registrar = await manager_of(lab)
    token = token_for(lab, manager).encode()
    credentials = given(tmp_path / "credentials", token=token, addresses=f"{HOST}, 127.0.0.9")
    await soon(Booting(config(tmp_path), CallsHere(), credentials).run())
    ((request, _),) = registrar.seen
    assert request.addresses == (HOST, "127.0.0.9")
    joined = identities.load(tmp_path / "state")
    assert joined is not None
    assert (joined.manager, joined.roles) == (M1, (Role.STORAGE,))
    # After joining, the token is not read again.
    again = given(tmp_path / "again", token="junk")
    await soon(Booting(config(tmp_path), CallsHere(), again).run())
    assert len(registrar.seen) == 1


async def test_a_host_that_comes_up_before_the_manager_tries_again(
    lab: Lab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("vastskyd.node.joining.first_boot._JOIN_RETRY_S", 0.05)
    monkeypatch.setattr("vastskyd.node.manager_client._RESTART_S", 0.0)
    manager, registrar = await manager_of(lab)
    port = manager.hub.port
    await manager.hub.stop()
    token = token_for(lab, manager, port=port).encode()
    host = Booting(
        config(tmp_path), CallsHere(), given(tmp_path / "c", token=token, addresses=HOST)
    )
    booting = asyncio.create_task(host.run())
    await until(lambda: "will retry" in caplog.text)
    await lab.node(M1, port=port, on_join=registrar.on_join)
    await soon(booting)
    assert identities.load(tmp_path / "state") is not None
    assert caplog.text.count("will retry") == 1


async def test_join_waits_for_a_late_address(
    lab: Lab,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    monkeypatch.setattr("vastskyd.node.joining.first_boot._JOIN_RETRY_S", 0.05)
    manager, registrar = await manager_of(lab)
    token = token_for(lab, manager).encode()
    here = FakeAddresses("10.0.0.7")
    credentials = given(tmp_path / "c", token=token, addresses="10.0.0.7, 10.0.1.7")
    booting = asyncio.create_task(
        Booting(config(tmp_path), CallsHere(), credentials, addresses=here).run()
    )
    await until(lambda: "will retry" in caplog.text)
    await asyncio.sleep(0.2)
    assert caplog.messages.count(
        "join: this host has no address 10.0.1.7; will retry (it has 10.0.0.7; give --address"
        " once per data network, in the same order on every host, or set addresses = [...] in"
        " /etc/vastsky/vastskyd.toml)"
    ) == 1  # fmt: skip
    assert not registrar.seen
    here.own = ("10.0.0.7", "10.0.1.7")
    await soon(booting)
    ((request, _),) = registrar.seen
    assert request.addresses == ("10.0.0.7", "10.0.1.7")


async def test_interactive_join_with_a_missing_address_fails_at_once(
    lab: Lab, tmp_path: Path
) -> None:
    manager, registrar = await manager_of(lab)
    token = token_for(lab, manager).encode()
    host = Booting(config(tmp_path), CallsHere(), addresses=FakeAddresses("10.0.0.7"))
    with pytest.raises(NotFoundError, match=r"this host has no address 10\.0\.0\.9"):
        await host.join(requests.JoinCluster(token=token, addresses=("10.0.0.9",)))
    other = token_for(lab, manager, addresses=("10.0.0.1",)).encode()
    with pytest.raises(InvalidError, match=r"cannot reach this host at 127\.0\.0\.1"):
        await host.join(requests.JoinCluster(token=other, addresses=("127.0.0.1",)))
    assert not registrar.seen
    assert identities.load(tmp_path / "state") is None


@pytest.mark.parametrize(
    ("changes", "said"),
    [({"expires_s": NOW_S - 5, "secret": "other"}, "expired"), ({"secret": "other"}, "not valid")],
    ids=["expired", "wrong"],
)
async def test_invalid_token_is_not_retried(
    lab: Lab, tmp_path: Path, caplog: pytest.LogCaptureFixture, changes: dict[str, object],
    said: str,
) -> None:  # fmt: skip
    manager, registrar = await manager_of(lab)
    token = token_for(lab, manager, **changes).encode()
    host = Booting(
        config(tmp_path), CallsHere(), given(tmp_path / "c", token=token, addresses=HOST)
    )
    booting = asyncio.create_task(host.run())
    await until(lambda: any(r.levelno == logging.ERROR for r in caplog.records))
    assert said in caplog.text
    await asyncio.sleep(0.1)
    assert len(registrar.seen) <= 1
    # An administrator can still have the host join.
    good = token_for(lab, manager).encode()
    await soon(host.join(requests.JoinCluster(token=good, addresses=(HOST,))))
    await soon(booting)


async def test_credential_key_is_not_written_to_disk(lab: Lab, tmp_path: Path) -> None:
    manager, registrar = await manager_of(lab)
    key = NodeKey.create()
    credentials = given(
        tmp_path / "c", token=token_for(lab, manager).encode(), addresses=HOST,
        key=key_pem(key.key),
    )  # fmt: skip
    settings = config(tmp_path)
    await soon(Booting(settings, CallsHere(), credentials).run())
    assert registrar.seen
    assert not list((tmp_path / "state").rglob("server-key.pem"))
    in_use = bootstrap.tls_in_use(settings, credentials)
    assert in_use == tmp_path / "run" / "tls"
    assert NodeKey.load(in_use).key.public_key() == key.key.public_key()
    assert stat.S_IMODE((in_use / "server-key.pem").stat().st_mode) == 0o600
    assert stat.S_IMODE(in_use.stat().st_mode) == 0o700
    # The files have the names that QEMU and the kernel expect.
    assert (in_use / "client-key.pem").resolve() == in_use / "server-key.pem"
    node = await lab.node(S1, directory=lab.enrol(S1))
    assert await node.hub.probe(M1, (HOST,), manager.hub.port)


def test_a_key_of_another_certificate_is_refused(lab_directory: Path, tmp_path: Path) -> None:
    settings = msgspec.structs.replace(config(tmp_path), state_dir=str(lab_directory))
    other = given(tmp_path / "c", key=key_pem(NodeKey.create().key))
    with pytest.raises(DamagedError, match="another key"):
        bootstrap.tls_in_use(settings, other)
    assert bootstrap.tls_in_use(settings, Credentials(None)) == lab_directory / "tls"


@pytest.mark.parametrize("junk", [b"junk", b"\xff\xfe\0", b""], ids=repr)
def test_invalid_certificate_is_reported(lab_directory: Path, tmp_path: Path, junk: bytes) -> None:
    settings = msgspec.structs.replace(config(tmp_path), state_dir=str(lab_directory))
    key = given(tmp_path / "c", key=(lab_directory / "tls/server-key.pem").read_text())
    (lab_directory / "tls/server-cert.pem").write_bytes(junk)
    with pytest.raises(DamagedError):
        bootstrap.tls_in_use(settings, key)


def test_certificate_path_for_units_is_independent_of_the_key_source(
    lab_directory: Path, tmp_path: Path
) -> None:
    kept = lab_directory / "tls"
    settings = msgspec.structs.replace(config(tmp_path), state_dir=str(lab_directory))
    key = (kept / "server-key.pem").read_text()
    place = tmp_path / "run" / "tls"
    for credentials in (Credentials(None), given(tmp_path / "c", key=key), Credentials(None)):
        in_use = bootstrap.tls_in_use(settings, credentials)
        assert place.resolve() == in_use
        assert (place / "server-key.pem").read_text() == key
        # Neither does the key in memory reach the disk by the link, nor is a key on the disk
        # removed.
        assert (kept / "server-key.pem").exists()
        assert place.is_symlink() == (credentials.directory is None)


@pytest.fixture
async def lab_directory(lab: Lab) -> Path:
    directory = lab.enrol(S1)
    state = lab.directory / "kept"
    state.mkdir()
    return directory.rename(state / "tls").parent


async def test_a_reload_rereads_certificates_and_keeps_sessions(
    lab: Lab, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    state = tmp_path / "state"
    state.mkdir()
    tls = lab.enrol(M1).rename(state / "tls")
    manager, storage = await lab.node(M1, directory=tls), await lab.node(S1)
    storage.hub.keep(M1, (HOST,), manager.hub.port)
    await until(lambda: S1 in manager.hub.connected())
    host = Host(config(tmp_path), CallsHere())
    host._hub = manager.hub

    async def shown_serial() -> int:
        raw = await lab.raw(manager, directory=lab.enrol(S1))
        return int(raw.writer.get_extra_info("peercert")["serialNumber"], 16)

    before = await shown_serial()
    key = NodeKey.load(tls)
    key.save(tls, lab.ca.issue(key.csr_pem(), M1, (HOST,), NOW_S), lab.ca.certificate_pem)
    assert await shown_serial() == before
    host.reconfigure(config(tmp_path))
    after = await shown_serial()
    assert after != before
    assert "certificates reloaded" in caplog.messages
    (tls / "server-cert.pem").write_text("junk")
    host.reconfigure(config(tmp_path))
    assert await shown_serial() == after
    assert any(m.startswith("the certificates were not reloaded") for m in caplog.messages)
    assert storage.changes == [(M1, True)]


async def test_expired_certificate_is_replaced_with_a_token(lab: Lab, tmp_path: Path) -> None:
    manager, registrar = await manager_of(lab)
    host = Booting(config(tmp_path), CallsHere())
    first = await host.join(
        requests.JoinCluster(
            token=token_for(lab, manager).encode(), addresses=(HOST,), rack="r1", node="s7"
        )
    )
    tls = tmp_path / "state" / "tls"
    key = NodeKey.load(tls)
    key.save(tls, lab.ca.issue(key.csr_pem(), first.node, (HOST,), NOW_S - 6 * YEAR_S),
             lab.ca.certificate_pem)  # fmt: skip
    again = Booting(config(tmp_path), CallsHere())
    assert await again.join(requests.JoinCluster(token=token_for(lab, manager).encode())) == first
    seen = [(request.node, request.rack, request.addresses) for request, _ in registrar.seen]
    assert seen == [("s7", "r1", (HOST,))] * 2
    life = life_of(parse_certificate((tls / "server-cert.pem").read_text()))
    assert not life.is_over(NOW_S)
    joined = await lab.node(first.node, directory=tls)
    assert await joined.hub.probe(M1, (HOST,), manager.hub.port)


async def test_member_cannot_change_its_cluster_or_name(lab: Lab, tmp_path: Path) -> None:
    manager, registrar = await manager_of(lab)
    host = Booting(config(tmp_path), CallsHere())
    await host.join(
        requests.JoinCluster(token=token_for(lab, manager).encode(), addresses=(HOST,), node="s7")
    )
    other = token_for(lab, manager, cluster="0" * 16).encode()
    same = token_for(lab, manager).encode()
    for request in (
        requests.JoinCluster(token=other),
        requests.JoinCluster(token=same, node="s8"),
        requests.JoinCluster(token=same, roles=(Role.HEAD,)),
    ):
        with pytest.raises(ConflictError, match="this host is already node s7"):
            await host.join(request)
    assert len(registrar.seen) == 1
