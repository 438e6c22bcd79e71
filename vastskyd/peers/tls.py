"""Creates TLS contexts that accept only TLS 1.3 and the cluster's own CA."""

import ssl
from pathlib import Path
from typing import Any

import msgspec

from vastskyd.model.errors import DamagedError, DeniedError, InvalidError, NotFoundError
from vastskyd.model.ids import NodeId, node_id
from vastskyd.peers.ca import CA_CERT, NODE_CERT, NODE_KEY

_RESTORE = (
    "restore the directory from a backup; a host that is not the manager can rejoin instead:"
    " remove node.json in its state directory, run `systemctl restart vastskyd`, then"
    " `vastskyctl join TOKEN`"
)


class NodeTls(msgspec.Struct, frozen=True):
    """A node's TLS contexts, loaded once from its directory. A change of the files affects
    connections made after the next `load`."""

    server: ssl.SSLContext
    client: ssl.SSLContext
    ca_pem: str
    examining: ssl.SSLContext
    """Presents the node's certificate, but verifies nothing. Must never carry any data."""
    certificate_pem: str

    @staticmethod
    def load(directory: Path) -> "NodeTls":
        try:
            ca_pem = (directory / CA_CERT).read_text(encoding="ascii")
            server, client = _server(directory, ca_pem), _client(directory, ca_pem)
            examining = unverified_context()
            examining.load_cert_chain(directory / NODE_CERT, directory / NODE_KEY)
            own_pem = (directory / NODE_CERT).read_text(encoding="ascii")
            return NodeTls(server, client, ca_pem, examining, own_pem)
        except FileNotFoundError as error:
            raise NotFoundError(
                f"there is no certificate in {directory}",
                hint=_RESTORE,
            ) from error
        except (ssl.SSLError, ValueError) as error:
            raise DamagedError(
                f"the certificate in {directory} cannot be used: {error}",
                hint=_RESTORE,
            ) from error


def _server(directory: Path, ca_pem: str) -> ssl.SSLContext:
    context = _context(ssl.PROTOCOL_TLS_SERVER)
    context.load_verify_locations(cadata=ca_pem)
    context.load_cert_chain(directory / NODE_CERT, directory / NODE_KEY)
    # Hosts without a certificate may join. An invalid certificate is always refused.
    context.verify_mode = ssl.CERT_OPTIONAL
    # Resumed TLS sessions would skip the certificate check.
    context.num_tickets = 0
    return context


def _client(directory: Path, ca_pem: str) -> ssl.SSLContext:
    context = joining_context(ca_pem)
    context.load_cert_chain(directory / NODE_CERT, directory / NODE_KEY)
    return context


def joining_context(ca_pem: str) -> ssl.SSLContext:
    """Trusts only this CA, and verifies the server's node name."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT)
    context.hostname_checks_common_name = False
    context.load_verify_locations(cadata=ca_pem)
    return context


def unverified_context() -> ssl.SSLContext:
    """Verifies nothing. Used only to fetch the CA's certificate, which is then compared with the
    token's fingerprint. Must never carry secrets."""
    context = _context(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _context(protocol: int) -> ssl.SSLContext:
    context = ssl.SSLContext(protocol)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def peer_node(certificate: dict[str, Any] | None) -> NodeId | None:
    """Returns the node in a verified certificate (as returned by `getpeercert`); None without a
    certificate. Raises DeniedError if the certificate does not name a node."""
    if not certificate:
        return None
    subject = [pair for relative in certificate.get("subject", ()) for pair in relative]
    names = [value for key, value in subject if key == "commonName"]
    if len(names) != 1 or ("DNS", names[0]) not in certificate.get("subjectAltName", ()):
        raise DeniedError("the certificate does not name a node")
    try:
        return node_id(names[0])
    except InvalidError as error:
        raise DeniedError("the certificate does not name a node") from error
