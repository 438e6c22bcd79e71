"""Replaces the cluster's CA, also when vastskyd is killed in between."""

import ssl
from pathlib import Path

import pytest

from tests.peers.certificate_fixtures import PowerCut, interrupted
from tests.peers.lab import HOST, NOW_S, S1
from vastskyd.model.protocol.certificates import CA_LIFE_S, DAY_S
from vastskyd.peers.authorities import Authorities
from vastskyd.peers.ca import (
    CertificateAuthority,
    NodeKey,
    check_issued,
    life_of,
    parse_authorities,
    parse_certificate,
)
from vastskyd.peers.tls import NodeTls


@pytest.fixture
def directory(ca: CertificateAuthority, tmp_path: Path) -> Path:
    ca.save(tmp_path / "ca")
    return tmp_path / "ca"


def test_successor_is_created_promoted_and_replaces_the_old_ca(
    ca: CertificateAuthority, directory: Path
) -> None:
    assert Authorities.load(directory).certificates().trusted == (ca.certificate_pem,)
    begun = Authorities.load(directory).begin(NOW_S + 9 * DAY_S, new_key=True)
    assert begun.next is not None
    assert begun.certificates().trusted == (ca.certificate_pem, begun.next.certificate_pem)
    assert CertificateAuthority.load(directory).fingerprint == ca.fingerprint
    changed = begun.promote()
    assert changed.signing.fingerprint == begun.next.fingerprint
    assert changed.certificates().trusted == (begun.next.certificate_pem, ca.certificate_pem)
    assert not list(directory.rglob("next/*"))
    assert changed.forget().certificates().trusted == (begun.next.certificate_pem,)


def test_interrupted_rotation_leaves_a_signing_ca(
    ca: CertificateAuthority, directory: Path
) -> None:
    ends = set()
    for was_cut in interrupted(
        PowerCut, lambda: Authorities.load(directory).begin(NOW_S, new_key=True).promote()
    ):
        now = Authorities.load(directory)
        key = NodeKey.create()
        issued = parse_certificate(now.signing.issue(key.csr_pem(), S1, (), NOW_S))
        check_issued(issued, now.signing.certificate)
        # Hosts always trust every CA that has signed a certificate in use.
        assert ca.certificate_pem in now.certificates().trusted
        ends.add((now.signing.fingerprint == ca.fingerprint, was_cut))
        for left in (directory, directory / "next"):
            for file in left.glob("*.pem*"):
                file.unlink()
        ca.save(directory)
    assert ends == {(True, True), (False, True), (False, False)}


@pytest.mark.parametrize("new_key", [False, True])
def test_cas_with_the_same_key_are_interchangeable(
    directory: Path, tmp_path: Path, new_key: bool
) -> None:
    """An extension of the CA therefore does not affect running connections."""
    begun = Authorities.load(directory).begin(NOW_S, new_key=new_key)
    assert begun.next is not None
    now = begun.signing, begun.next
    for number, (signer, trusted) in enumerate((now, now[::-1])):
        key, tls = NodeKey.create(), tmp_path / f"tls-{number}"
        key.save(tls, signer.issue(key.csr_pem(), S1, (HOST,), NOW_S), signer.certificate_pem)
        server = NodeTls.load(tls).server
        client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        client.load_verify_locations(cadata=trusted.certificate_pem)
        assert shakes_hands(client, server) == (not new_key)


def shakes_hands(client: ssl.SSLContext, server: ssl.SSLContext) -> bool:
    """Tells whether a TLS handshake in memory succeeds."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    sides = (
        client.wrap_bio(to_client, to_server, server_hostname=S1),
        server.wrap_bio(to_server, to_client, server_side=True),
    )
    for _ in range(4):
        for side in sides:
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue
            except ssl.SSLCertVerificationError:
                return False
    return True


def test_a_ca_lasts_ten_years(directory: Path) -> None:
    begun = Authorities.load(directory).begin(NOW_S + 2430 * DAY_S, new_key=False)
    (old, new) = map(life_of, parse_authorities("".join(begun.certificates().trusted)))
    assert old.is_due(CA_LIFE_S, NOW_S + 2434 * DAY_S)
    assert new.begins_s == old.begins_s
    assert new.ends_s - old.ends_s == pytest.approx(2430 * DAY_S, abs=1)
