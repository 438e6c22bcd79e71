"""Starts TLS on an NBD connection. The kernel encrypts its records from then on (kTLS)."""

import socket
import ssl
from collections.abc import Iterator, Mapping
from pathlib import Path

from vastskyd.model.errors import DeniedError, DeviceError, UnreachableError
from vastskyd.model.ids import NodeId

CA = "ca-cert.pem"
CERTIFICATE = "client-cert.pem"
KEY = "client-key.pem"

# With TLS 1.3 and AES-GCM, GnuTLS (QEMU's) asks for new keys after 2^24 records (lib/record.c,
# GNUTLS_CIPHER_FLAG_NO_REKEY in lib/algorithms/ciphers.c). The kernel has no part of the handshake
# and fails the connection. With TLS 1.2 neither side does: both count records up to 2^64
# (sequence_increment there, tls_advance_record_sn in the kernel's net/tls/tls.h).
_VERSION = ssl.TLSVersion.TLSv1_2
_CIPHERS = "ECDHE+AESGCM"

# include/uapi/linux/tls.h
_SOL_TLS = 282
_TLS_TX = 1
_TLS_RX = 2
_CRYPTO_INFO_BYTES = 4


def client_context(tls_dir: Path) -> ssl.SSLContext:
    """Returns a client's context for mutual certificates of the cluster's CA, with keys that last
    as long as the connection. Raises DeviceError if a file is missing or damaged."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = context.maximum_version = _VERSION
    context.set_ciphers(_CIPHERS)
    # `start` checks the name against the node's id, because Python ignores the CN.
    context.check_hostname = False
    context.options |= ssl.OP_ENABLE_KTLS
    try:
        context.load_verify_locations(tls_dir / CA)
        context.load_cert_chain(tls_dir / CERTIFICATE, tls_dir / KEY)
    except OSError as error:  # ssl.SSLError is one
        raise DeviceError(
            f"the certificates in {tls_dir} cannot be used: {error}",
            hint="restore the directory from a backup, then `systemctl restart vastskyd`",
        ) from error
    return context


def start(context: ssl.SSLContext, plain: socket.socket, server: NodeId) -> ssl.SSLSocket:
    """Performs the TLS handshake on a connected socket.

    Raises DeniedError if the server's certificate is not from the cluster's CA or not `server`'s,
    or if the server rejects this host's.
    """
    try:
        tls = context.wrap_socket(plain, server_hostname=None)
    except TimeoutError as error:
        raise UnreachableError("the export server did not answer in time (TLS)") from error
    except ssl.SSLError as error:
        raise DeniedError(
            f"the TLS handshake with the export server failed: {error.reason or error}"
        ) from error
    except OSError as error:
        raise UnreachableError(f"the export server hung up during TLS: {error}") from error
    certificate = tls.getpeercert() or {}
    names = tuple(peer_names(certificate))
    if server not in names:
        tls.close()
        raise DeniedError(
            f"the export server's certificate is {', '.join(names) or 'nobody'}'s, not {server}'s"
        )
    return tls


def peer_names(certificate: Mapping[str, object]) -> Iterator[str]:
    """Returns the common name and the DNS names in a result of ssl.SSLSocket.getpeercert."""
    subject = certificate.get("subject", ())
    if isinstance(subject, tuple):
        for relative in subject:
            for kind, value in relative:
                if kind == "commonName":
                    yield value
    alternatives = certificate.get("subjectAltName", ())
    if isinstance(alternatives, tuple):
        for kind, value in alternatives:
            if kind == "DNS":
                yield value


def require_kernel_tls(tls: ssl.SSLSocket) -> None:
    """Raises DeviceError unless the kernel both encrypts and decrypts. If it only encrypted, the
    NBD driver would take TLS records for replies."""
    for direction, name in ((_TLS_TX, "sending"), (_TLS_RX, "receiving")):
        try:
            tls.getsockopt(_SOL_TLS, direction, _CRYPTO_INFO_BYTES)
        except OSError as error:
            raise DeviceError(
                f"kernel TLS is not available for {name}: {error.strerror}",
                hint="it needs the module tls and an OpenSSL with kTLS; or set"
                ' data_encryption = "none" on an isolated network',
            ) from error
