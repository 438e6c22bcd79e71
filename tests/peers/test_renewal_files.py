"""Replaces a certificate while the disk is full, or with a power cut in between."""

import errno
import os
from pathlib import Path

import pytest

from tests.peers.certificate_fixtures import PowerCut, interrupted
from tests.peers.lab import CLUSTER, NOW_S, S1
from vastskyd.model.errors import ConflictError, DamagedError
from vastskyd.model.protocol.certificates import DAY_S
from vastskyd.peers.ca import (
    CertificateAuthority,
    NodeKey,
    certificate_pem,
    finish_save,
    issuer_of,
    life_of,
    parse_authorities,
    parse_certificate,
)
from vastskyd.peers.tls import NodeTls

YEAR_S = 365 * DAY_S


@pytest.fixture
def old(ca: CertificateAuthority, tmp_path: Path) -> Path:
    directory = tmp_path / "tls"
    key = NodeKey.create()
    key.save(directory, ca.issue(key.csr_pem(), S1, ("10.0.0.1",), NOW_S), ca.certificate_pem)
    return directory


def test_interrupted_renewal_leaves_a_matching_pair(ca: CertificateAuthority, old: Path) -> None:
    key = NodeKey.load(old)
    issued = ca.issue(key.csr_pem(), S1, ("10.0.0.1",), NOW_S + YEAR_S)
    rounds = 0
    for _ in interrupted(PowerCut, lambda: key.save(old, issued, ca.certificate_pem)):
        # systemd passes these files to export servers and ignores temporary ones.
        NodeTls.load(old)
        rounds += 1
    assert rounds > 15
    assert parse_certificate((old / "server-cert.pem").read_text()) == parse_certificate(issued)


def test_interrupted_key_and_ca_change_is_atomic(ca: CertificateAuthority, old: Path) -> None:
    other = CertificateAuthority.create(CLUSTER, NOW_S)
    key = NodeKey.create()
    issued = other.issue(key.csr_pem(), S1, ("10.0.0.1",), NOW_S)
    first_key, first = NodeKey.load(old), (old / "server-cert.pem").read_text()
    seen = set()
    for was_cut in interrupted(PowerCut, lambda: key.save(old, issued, other.certificate_pem)):
        finish_save(old)
        NodeTls.load(old)
        now = (old / "server-cert.pem").read_text()
        assert now in (first, issued)
        seen.add((now == issued, was_cut))
        first_key.save(old, first, ca.certificate_pem)
    assert seen == {(False, True), (True, True), (True, False)}


def test_full_disk_changes_no_files(ca: CertificateAuthority, old: Path) -> None:
    key = NodeKey.load(old)
    issued = ca.issue(key.csr_pem(), S1, ("10.0.0.1",), NOW_S + YEAR_S)
    before = {path.name: path.read_text() for path in old.iterdir()}

    def full() -> OSError:
        return OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    for was_cut in interrupted(full, lambda: key.save(old, issued, ca.certificate_pem)):
        now = {path.name: path.read_text() for path in old.iterdir()}
        if now["server-cert.pem"] != issued:
            assert was_cut
            assert now == before


def test_ca_key_and_certificate_match_after_a_power_cut(
    ca: CertificateAuthority, tmp_path: Path
) -> None:
    directory = tmp_path / "ca"
    ca.save(directory)
    other = CertificateAuthority.create(CLUSTER, NOW_S)
    for _ in interrupted(PowerCut, lambda: other.save(directory)):
        assert CertificateAuthority.load(directory).fingerprint in {
            ca.fingerprint, other.fingerprint,
        }  # fmt: skip
        ca.save(directory)


def test_certificate_expires_no_later_than_its_ca(ca: CertificateAuthority) -> None:
    ends_s = life_of(ca.certificate).ends_s
    csr = NodeKey.create().csr_pem()
    for years, left_s in ((0, 1826 * DAY_S), (4, 1826 * DAY_S), (7, 3 * YEAR_S)):
        now_s = int(NOW_S) + years * YEAR_S
        life = life_of(parse_certificate(ca.issue(csr, S1, (), now_s)))
        assert life.ends_s == pytest.approx(now_s + left_s, abs=5 * DAY_S)
        assert life.ends_s <= ends_s
    with pytest.raises(ConflictError, match="the cluster's CA expired on"):
        ca.issue(csr, S1, (), NOW_S + 11 * YEAR_S)


def test_issuer_is_found_among_several_cas(ca: CertificateAuthority) -> None:
    other = CertificateAuthority.create(CLUSTER, NOW_S)
    both = parse_authorities(ca.certificate_pem + "junk between\n" + other.certificate_pem)
    assert both == (ca.certificate, other.certificate)
    for signer in (ca, other):
        issued = parse_certificate(signer.issue(NodeKey.create().csr_pem(), S1, (), NOW_S))
        assert issuer_of(issued, both) == signer.certificate
        with pytest.raises(DamagedError):
            issuer_of(issued, tuple(each for each in both if each != signer.certificate))
    for junk in ("", "junk", certificate_pem(ca.certificate) * 9):
        with pytest.raises(DamagedError):
            parse_authorities(junk)
