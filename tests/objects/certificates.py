"""Certificates for the gateways' mutual TLS."""

import datetime
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from vastskyd.objects.config import TlsFiles


def create_tls(directory: Path) -> TlsFiles:
    """Creates a CA and one certificate, which all gateways of a test share."""
    directory.mkdir()
    paths = TlsFiles(directory / "ca.pem", directory / "cert.pem", directory / "key.pem")
    ca_key, key = Ed25519PrivateKey.generate(), Ed25519PrivateKey.generate()
    now = datetime.datetime.now(datetime.UTC)
    names = x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))])
    for path, name, subject_key in ((paths.ca, "ca", ca_key), (paths.certificate, "gateway", key)):
        certificate = (
            x509.CertificateBuilder()
            .issuer_name(x509.Name.from_rfc4514_string("CN=ca"))
            .subject_name(x509.Name.from_rfc4514_string(f"CN={name}"))
            .public_key(subject_key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=1))
            .not_valid_after(now + datetime.timedelta(days=1))
            .add_extension(x509.BasicConstraints(name == "ca", None), critical=True)
            .add_extension(names, critical=False)
            .sign(ca_key, None)
        )
        path.write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    plain = serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    paths.key.write_bytes(key.private_bytes(serialization.Encoding.PEM, *plain))
    return paths
