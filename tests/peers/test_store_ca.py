"""Tests the certificates of object stores in real TLS handshakes."""

import contextlib
import ssl
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from vastskyd.manager.features.objects.certificates import internal_pair, new_ca, tls_pair
from vastskyd.model.cluster.objects.stores import KeyPair
from vastskyd.peers.store_ca import certify

RECORDS = SimpleNamespace(the_cluster=lambda: SimpleNamespace(created_s=time.time()))
CONTEXT = SimpleNamespace(records=RECORDS, wall_s=time.time(), certify=certify)
NAMES = ("s3.example.com", "192.0.2.20", "2001:db8::20")


def handshake(
    directory: Path, ca: KeyPair, server: KeyPair, name: str, client: KeyPair | None = None
) -> None:
    ends = []
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    for protocol, pair in ((ssl.PROTOCOL_TLS_CLIENT, client), (ssl.PROTOCOL_TLS_SERVER, server)):
        context, is_server = ssl.SSLContext(protocol), protocol == ssl.PROTOCOL_TLS_SERVER
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        context.load_verify_locations(cadata=ca.certificate)
        if pair is not None:
            (directory / "pair.pem").write_text(pair.certificate + pair.key)
            context.load_cert_chain(directory / "pair.pem")
        if client is not None:
            context.verify_mode = ssl.CERT_REQUIRED
        ends.append(context.wrap_bio(incoming, outgoing, is_server, None if is_server else name))
        incoming, outgoing = outgoing, incoming
    for end in ends * 2:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    assert all(end.version() for end in ends)


def test_clients_verify_each_name_of_their_own_store(tmp_path: Path) -> None:
    ca = new_ca(CONTEXT, "a")
    server = tls_pair(CONTEXT, ca, NAMES)
    for name in NAMES:
        handshake(tmp_path, ca, server, name)
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, ca, server, "192.0.2.21")
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, new_ca(CONTEXT, "a"), server, NAMES[0])


def test_only_the_internal_certificate_is_a_client(tmp_path: Path) -> None:
    ca = new_ca(CONTEXT, "a")
    internal = internal_pair(CONTEXT, ca)
    handshake(tmp_path, ca, internal, "vastsky-objects", client=internal)
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(tmp_path, ca, internal, "vastsky-objects", client=tls_pair(CONTEXT, ca, NAMES))
