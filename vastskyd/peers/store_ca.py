"""Issues the certificates of object stores. Each has a CA of its own."""

import ipaddress

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from vastskyd.model.cluster.objects.stores import CertificateOrder, KeyPair
from vastskyd.model.protocol.certificates import Validity
from vastskyd.peers import ca


def certify(order: CertificateOrder) -> KeyPair:
    """Returns a new key with its certificate. Python 3.13 verifies strictly by default, which needs
    the key identifiers, and the key usage of a CA."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject, is_ca = ca.common_name(order.subject), order.ca is None
    issuer, signer = subject, key
    if order.ca is not None:
        issuer = ca.parse_certificate(order.ca.certificate).subject
        signer = ca.parse_key(order.ca.key)
    life = Validity(begins_s=order.begins_s, ends_s=order.ends_s)
    usage = ca.key_usage(digital_signature=not is_ca, key_cert_sign=is_ca, crl_sign=is_ca)
    builder = (
        ca.certificate_builder(issuer, subject, key.public_key(), life)
        .add_extension(x509.BasicConstraints(is_ca, 0 if is_ca else None), critical=True)
        .add_extension(usage, critical=True)
    )
    extensions: list[x509.ExtensionType] = [
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()),
    ]
    if not is_ca:
        client = [ExtendedKeyUsageOID.CLIENT_AUTH] if order.is_client else []
        extensions.append(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, *client]))
        extensions.append(x509.SubjectAlternativeName(map(_general_name, order.names)))
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return KeyPair(
        certificate=ca.certificate_pem(builder.sign(signer, hashes.SHA256())),
        key=ca.key_pem(key),
        begins_s=order.begins_s,
        ends_s=order.ends_s,
        names=order.names,
    )


def _general_name(text: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(text))
    except ValueError:
        return x509.DNSName(text)
