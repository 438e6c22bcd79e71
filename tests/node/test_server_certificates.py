"""Finds the export servers that have to be restarted after a change of certificates."""

import os
from pathlib import Path
from typing import Any

import pytest

from tests.node.daemon_fixtures import MovedClock
from tests.peers.lab import CLUSTER, HOST, NOW_S, S1
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.export_names import export_unit
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.certificates import DAY_S
from vastskyd.node.export_certificates import ServerCertificates
from vastskyd.peers.ca import CertificateAuthority, NodeKey, parse_authorities, parse_certificate
from vastskyd.ports.transport import ExportServer

YEAR_S = 365 * DAY_S
HEAD = NodeId("h1")
SERVER = f"7/root/run/credentials/{export_unit(HEAD)}"


class Running:
    """Implements ports.Target with nothing but a list of servers."""

    def __init__(self, encryption: Encryption) -> None:
        self._server = ExportServer(HEAD, 9000, (HOST,), encryption)

    async def running(self) -> tuple[ExportServer, ...]:
        return (self._server,)


@pytest.fixture
def other(ca: CertificateAuthority) -> CertificateAuthority:
    return CertificateAuthority.create(CLUSTER, NOW_S)


def keep(directory: Path, by: CertificateAuthority, trusted: str, years_ago: float = 0.0) -> None:
    key = NodeKey.create()
    key.save(directory, by.issue(key.csr_pem(), S1, (HOST,), NOW_S - years_ago * YEAR_S), trusted)


async def old(tmp_path: Path, encryption: Encryption = Encryption.TLS) -> tuple[NodeId, ...]:
    """Compares the host's certificates in `now` with those in the server's credentials."""
    exports: Any = Running(encryption)

    async def run(argv: tuple[str, ...], timeout_s: float) -> Outcome:
        assert argv == ("systemctl", "show", "-P", "MainPID", export_unit(HEAD))
        return Outcome(argv, 0, "7\n", "")

    servers = ServerCertificates(exports, tmp_path / "run", MovedClock(), run, tmp_path)
    now = tmp_path / "now"
    return await servers.old(
        parse_certificate((now / "server-cert.pem").read_text()),
        parse_authorities((now / "ca-cert.pem").read_text()),
    )


@pytest.mark.parametrize(
    ("years_ago", "is_old"), [(1, False), (3.9, False), (4.1, True), (6, True)]
)
async def test_server_with_an_expiring_certificate_is_outdated(
    ca: CertificateAuthority, tmp_path: Path, years_ago: float, is_old: bool
) -> None:
    keep(tmp_path / "now", ca, ca.certificate_pem)
    keep(tmp_path / SERVER, ca, ca.certificate_pem, years_ago)
    assert await old(tmp_path) == ((HEAD,) if is_old else ())
    assert await old(tmp_path, Encryption.NONE) == ()
    # Where the host's own ends no later, nothing would be won.
    keep(tmp_path / "now", ca, ca.certificate_pem, years_ago)
    keep(tmp_path / SERVER, ca, ca.certificate_pem, years_ago)
    assert await old(tmp_path) == ()


async def test_server_with_a_missing_ca_or_old_issuer_is_outdated(
    ca: CertificateAuthority, other: CertificateAuthority, tmp_path: Path
) -> None:
    server, now = tmp_path / SERVER, tmp_path / "now"
    first, second = ca.certificate_pem, other.certificate_pem
    keep(server, ca, first)
    keep(now, ca, first + second)  # the next one is made known
    assert await old(tmp_path) == (HEAD,)
    keep(server, ca, first + second)
    assert await old(tmp_path) == ()
    keep(now, ca, second + first)  # it signs, and the host has nothing of it yet
    assert await old(tmp_path) == ()
    keep(now, other, second + first)
    assert await old(tmp_path) == (HEAD,)
    keep(server, other, second + first)
    assert await old(tmp_path) == ()
    keep(now, other, second)
    assert await old(tmp_path) == ()


async def test_extended_ca_needs_no_restart(ca: CertificateAuthority, tmp_path: Path) -> None:
    longer = ca.extended(NOW_S + 6 * YEAR_S)
    keep(tmp_path / SERVER, ca, ca.certificate_pem, 1)
    keep(tmp_path / "now", longer, longer.certificate_pem + ca.certificate_pem)
    assert await old(tmp_path) == ()
    keep(tmp_path / "now", longer, longer.certificate_pem)
    assert await old(tmp_path) == ()


async def test_unreadable_server_is_outdated_if_the_cas_changed(
    ca: CertificateAuthority, tmp_path: Path
) -> None:
    keep(tmp_path / "now", ca, ca.certificate_pem)
    assert await old(tmp_path) == ()
    socket, known = tmp_path / "run/export/h1/qmp", tmp_path / "run/tls/ca-cert.pem"
    for file in (socket, known):
        file.parent.mkdir(parents=True)
        file.touch()
    os.utime(socket, (100, 100))
    assert await old(tmp_path) == (HEAD,)
    os.utime(known, (50, 50))
    assert await old(tmp_path) == ()


@pytest.mark.parametrize("rotates", [False, True])
async def test_only_a_server_without_a_common_ca_is_stopped_at_once(
    ca: CertificateAuthority, other: CertificateAuthority, tmp_path: Path, rotates: bool
) -> None:
    keep(tmp_path / SERVER, ca, ca.certificate_pem)
    keep(tmp_path / "now", other, other.certificate_pem + (ca.certificate_pem if rotates else ""))
    exports: Any = Running(Encryption.TLS)
    commands = []

    async def run(argv: tuple[str, ...], timeout_s: float) -> Outcome:
        commands.append(argv)
        return Outcome(argv, 0, "7\n", "")

    servers = ServerCertificates(exports, tmp_path / "run", MovedClock(), run, tmp_path)
    await servers.stop_foreign(tmp_path / "now")
    assert (("systemctl", "stop", export_unit(HEAD)) in commands) != rotates
