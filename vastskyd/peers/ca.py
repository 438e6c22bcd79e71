"""Issues certificates with the cluster's own CA, and stores those of a node.

A node's directory has the layout that QEMU expects for TLS credentials, because the data path uses
the same certificates: ca-cert.pem, server-cert.pem, server-key.pem, and client-*.pem as links to
the server's files. ca-cert.pem may contain several CAs while one replaces another.
"""

import hashlib
import ipaddress
import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec
from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    InvalidError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import ClusterId, NodeId, node_id
from vastskyd.model.protocol.certificates import (
    BACKDATED_S,
    CA_LIFE_S,
    MANAGER_NAME,
    NODE_LIFE_S,
    RESTORED_NAME,
    ShownCertificate,
    Validity,
    day,
)
from vastskyd.peers import private_files

CA_CERT: Final = "ca-cert.pem"
CA_KEY: Final = "ca-key.pem"
NODE_CERT: Final = "server-cert.pem"
NODE_KEY: Final = "server-key.pem"
_CLIENT_LINKS: Final = (("client-cert.pem", NODE_CERT), ("client-key.pem", NODE_KEY))

DH_PARAMETERS: Final = "dh-params.pem"
# The group ffdhe2048 of RFC 7919. TLS 1.3 with our certificates does not use it, but without this
# file qemu-storage-daemon generates parameters at each start, which takes seconds.
DH_GROUP_PEM: Final = """\
-----BEGIN DH PARAMETERS-----
MIIBCAKCAQEA//////////+t+FRYortKmq/cViAnPTzx2LnFg84tNpWp4TZBFGQz
+8yTnc4kmz75fS/jY2MMddj2gbICrsRhetPfHtXV/WVhJDP1H18GbtCFY2VVPe0a
87VXE15/V8k1mE8McODmi3fipona8+/och3xWKE2rec1MKzKT0g6eXq8CrGCsyT7
YdEIqUuyyOP7uWrat2DX9GgdT0Kj3jlN9K5W7edjcrsZCwenyO4KbXCeAvzhzffi
7MA0BM0oNC9hkXL+nOmFg/+OTxIy7vKBg8P+OxtMb61zO7X8vC7CIAXFjvGDfRaD
ssbzSibBsu/6iGtCOGEoXJf//////////wIBAg==
-----END DH PARAMETERS-----
"""

replace_link = private_files.replace_link

_CERTIFICATE: Final = re.compile(
    r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL
)
# A rotation needs 3 (signing CA, successor, predecessor); QEMU accepts 16.
_AUTHORITIES_MAX: Final = 8


class CertificateAuthority(msgspec.Struct, frozen=True):
    """The CA's certificate and private key. Only the manager has them."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @staticmethod
    def create(cluster: ClusterId, now_s: float) -> "CertificateAuthority":
        life = Validity(begins_s=now_s - BACKDATED_S, ends_s=now_s + CA_LIFE_S)
        name = ca_name(cluster)
        return CertificateAuthority._create(name, ec.generate_private_key(ec.SECP256R1()), life)

    def extended(self, now_s: float, *, new_key: bool = False) -> "CertificateAuthority":
        """Returns a successor, which is interchangeable with this CA if it has the same key. It is
        valid whenever this one is, because the clock may be wrong."""
        old = life_of(self.certificate)
        life = Validity(
            begins_s=min(old.begins_s, now_s - BACKDATED_S),
            ends_s=max(old.ends_s, now_s + CA_LIFE_S),
        )
        key = ec.generate_private_key(ec.SECP256R1()) if new_key else self.key
        return CertificateAuthority._create(self.certificate.subject, key, life)

    @staticmethod
    def _create(
        name: x509.Name, key: ec.EllipticCurvePrivateKey, life: Validity
    ) -> "CertificateAuthority":
        usage = key_usage(key_cert_sign=True, crl_sign=True)
        identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
        certificate = (
            certificate_builder(name, name, key.public_key(), life)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(usage, critical=True)
            .add_extension(identifier, critical=False)
            .sign(key, hashes.SHA256())
        )
        return CertificateAuthority(certificate, key)

    @staticmethod
    def load(directory: Path) -> "CertificateAuthority":
        private_files.finish(directory, (CA_KEY, CA_CERT), _ca_files_match)
        certificate = parse_certificate(_read(directory / CA_CERT))
        key = parse_key(_read(directory / CA_KEY))
        _require_pair(certificate, key, directory / CA_KEY)
        return CertificateAuthority(certificate, key)

    def save(self, directory: Path) -> None:
        texts = {CA_KEY: key_pem(self.key), CA_CERT: self.certificate_pem}
        private_files.write(directory, texts)

    @property
    def certificate_pem(self) -> str:
        return certificate_pem(self.certificate)

    @property
    def fingerprint(self) -> str:
        return fingerprint(self.certificate)

    def issue(
        self,
        csr_pem: str,
        node: NodeId,
        addresses: tuple[str, ...],
        now_s: float,
        *,
        is_manager: bool = False,
    ) -> str:
        """Returns a certificate as PEM. Only the public key of the request is used."""
        marks = (MANAGER_NAME,) if is_manager else ()
        return self.certify(csr_key(csr_pem), node, addresses, now_s, marks)

    def certify(
        self,
        public_key: CertificatePublicKeyTypes,
        node: NodeId,
        addresses: tuple[str, ...],
        now_s: float,
        marks: tuple[str, ...],
    ) -> str:
        """Returns a certificate as PEM, with `marks` as additional DNS names."""
        names: list[x509.GeneralName] = [x509.DNSName(each) for each in (node_id(node), *marks)]
        names += [x509.IPAddress(ip_address(address)) for address in addresses]
        # Not critical, because QEMU before 10.2 refuses a critical usage without keyEncipherment,
        # which RFC 8813 forbids for elliptic curve keys.
        usage = key_usage(digital_signature=True)
        purposes = [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issuer = x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key())
        subject = x509.SubjectKeyIdentifier.from_public_key(public_key)
        ca_ends_s = life_of(self.certificate).ends_s
        if now_s >= ca_ends_s:
            raise ConflictError(
                f"the cluster's CA expired on {day(ca_ends_s)} according to this host's clock",
                hint="check the clock with `timedatectl`; the CA is renewed before it expires",
            )
        life = Validity(begins_s=now_s - BACKDATED_S, ends_s=min(now_s + NODE_LIFE_S, ca_ends_s))
        certificate = (
            certificate_builder(self.certificate.subject, common_name(node), public_key, life)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(usage, critical=False)
            .add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(issuer, critical=False)
            .add_extension(subject, critical=False)
            .sign(self.key, hashes.SHA256())
        )
        return certificate_pem(certificate)


class NodeKey(msgspec.Struct, frozen=True):
    """A node's private key. It is created on the node and never leaves it."""

    key: ec.EllipticCurvePrivateKey

    @staticmethod
    def create() -> "NodeKey":
        return NodeKey(ec.generate_private_key(ec.SECP256R1()))

    @staticmethod
    def load(directory: Path) -> "NodeKey":
        return NodeKey(parse_key(_read(directory / NODE_KEY)))

    @staticmethod
    def parse(pem: str) -> "NodeKey":
        return NodeKey(parse_key(pem))

    def csr_pem(self) -> str:
        request = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
        signed = request.sign(self.key, hashes.SHA256())
        return signed.public_bytes(serialization.Encoding.PEM).decode("ascii")

    def save(self, directory: Path, issued_pem: str, ca_pem: str, *, keep_key: bool = True) -> None:
        """Writes all files of a node's directory, except the key if `keep_key` is false. Raises
        DamagedError, and writes nothing, if key, certificate and CAs do not match. `ca_pem` must
        include the CA that issued the certificate."""
        certificate, authorities = parse_certificate(issued_pem), parse_authorities(ca_pem)
        issuer_of(certificate, authorities)
        _require_pair(certificate, self.key, directory / NODE_KEY)
        texts = {CA_CERT: "".join(certificate_pem(each) for each in authorities)}
        if keep_key:
            texts[NODE_KEY] = key_pem(self.key)
        texts |= {DH_PARAMETERS: DH_GROUP_PEM, NODE_CERT: certificate_pem(certificate)}
        private_files.write(directory, texts)
        for link, target in _CLIENT_LINKS:
            replace_link(directory / link, target)


def finish_save(directory: Path) -> None:
    """Completes a `NodeKey.save` that was interrupted while it replaced the files."""
    private_files.finish(
        directory, (CA_CERT, NODE_KEY, DH_PARAMETERS, NODE_CERT), _node_files_match
    )


def _node_files_match(directory: Path, ending: str) -> bool:
    """Returns whether the certificate, the CAs and the key (if present) match."""
    paths = [
        private_files.first_of(directory, name, ending) for name in (CA_CERT, NODE_CERT, NODE_KEY)
    ]
    try:
        certificate = parse_certificate(_read(paths[1]))
        issuer_of(certificate, parse_authorities(_read(paths[0])))
        if paths[2].exists():
            _require_pair(certificate, parse_key(_read(paths[2])), paths[2])
    except VastskyError:
        return False
    return True


def _ca_files_match(directory: Path, ending: str) -> bool:
    certificate, key = (
        private_files.first_of(directory, name, ending) for name in (CA_CERT, CA_KEY)
    )
    try:
        _require_pair(parse_certificate(_read(certificate)), parse_key(_read(key)), key)
    except VastskyError:
        return False
    return True


def issuer_of(
    certificate: x509.Certificate, authorities: tuple[x509.Certificate, ...]
) -> x509.Certificate:
    """Returns the CA that signed the certificate. Raises DamagedError if none did."""
    for ca in authorities[:-1]:
        try:
            check_issued(certificate, ca)
        except DamagedError:
            continue
        return ca
    check_issued(certificate, authorities[-1])
    return authorities[-1]


def check_issued(certificate: x509.Certificate, ca: x509.Certificate) -> None:
    """Raises DamagedError unless `ca` signed the certificate."""
    ca_key = ca.public_key()
    algorithm = certificate.signature_hash_algorithm
    if not isinstance(ca_key, ec.EllipticCurvePublicKey) or algorithm is None:
        raise DamagedError("the CA's certificate was not created by vastskyd")
    try:
        ca_key.verify(certificate.signature, certificate.tbs_certificate_bytes, ec.ECDSA(algorithm))
    except InvalidSignature as error:
        raise DamagedError("the certificate was not issued by the cluster's CA") from error


def check_certificate_key(certificate: x509.Certificate, key: NodeKey) -> None:
    if certificate.public_key() != key.key.public_key():
        raise DamagedError("the certificate is for another key")


def names_manager(certificate: x509.Certificate) -> bool:
    """Returns whether the certificate was issued to one of the cluster's managers."""
    return _has_name(certificate, MANAGER_NAME)


def _has_name(certificate: x509.Certificate, name: str) -> bool:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return False
    return name in names.value.get_values_for_type(x509.DNSName)


def certified_node(certificate: x509.Certificate) -> str:
    """Returns the certificate's common name, or an empty string unless there is exactly one."""
    names = certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if len(names) == 1 else ""


def public_key_digest(key: CertificatePublicKeyTypes) -> str:
    """Returns the key's SHA-256 in hex, which identifies a host regardless of its name."""
    encoding, form = serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    return hashlib.sha256(key.public_bytes(encoding, form)).hexdigest()


def fingerprint(certificate: x509.Certificate) -> str:
    """Returns the SHA-256 of the certificate's DER form as hex."""
    return hashlib.sha256(certificate.public_bytes(serialization.Encoding.DER)).hexdigest()


def parse_certificate(pem: str) -> x509.Certificate:
    """Returns the first certificate in the text."""
    try:
        return x509.load_pem_x509_certificate(pem.encode("utf-8"))
    except ValueError as error:
        raise DamagedError("not a valid PEM certificate") from error


def parse_authorities(pem: str) -> tuple[x509.Certificate, ...]:
    """Returns all certificates in the text. Raises DamagedError if there is none."""
    parts = _CERTIFICATE.findall(pem)
    if not parts or len(parts) > _AUTHORITIES_MAX:
        raise DamagedError("not a valid list of cluster CA certificates")
    return tuple(parse_certificate(part) for part in parts)


def life_of(certificate: x509.Certificate) -> Validity:
    begins, ends = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    return Validity(begins_s=begins.timestamp(), ends_s=ends.timestamp())


def shown_by(certificate: x509.Certificate, node: NodeId) -> ShownCertificate:
    key = public_key_digest(certificate.public_key())
    restored = _has_name(certificate, RESTORED_NAME)
    return ShownCertificate(node=node, life=life_of(certificate), key=key, restored=restored)


def certificate_pem(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(serialization.Encoding.PEM).decode("ascii")


def key_pem(key: ec.EllipticCurvePrivateKey) -> str:
    return key.private_bytes(
        serialization.Encoding.PEM,
        serialization.PrivateFormat.PKCS8,
        serialization.NoEncryption(),
    ).decode("ascii")


def certificate_builder(
    issuer: x509.Name,
    subject: x509.Name,
    key: CertificatePublicKeyTypes,
    life: Validity,
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .issuer_name(issuer)
        .subject_name(subject)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(life.begins_s, UTC))
        .not_valid_after(datetime.fromtimestamp(life.ends_s, UTC))
    )


def key_usage(
    *, digital_signature: bool = False, key_cert_sign: bool = False, crl_sign: bool = False
) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=digital_signature,
        key_cert_sign=key_cert_sign,
        crl_sign=crl_sign,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def ca_name(cluster: ClusterId) -> x509.Name:
    return common_name(f"vastsky {cluster}"[:64])


def common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def csr_key(csr_pem: str) -> ec.EllipticCurvePublicKey:
    """Returns the public key of a certificate request, after checking its signature."""
    try:
        request = x509.load_pem_x509_csr(csr_pem.encode("utf-8"))
        key, signed = request.public_key(), request.is_signature_valid
    except (ValueError, TypeError) as error:
        raise InvalidError("the certificate request cannot be read") from error
    if not signed:
        raise InvalidError("the certificate request is not signed by its own key")
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise InvalidError("the certificate request is not for an EC P-256 key")
    return key


def ip_address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    try:
        return ipaddress.ip_address(text)
    except ValueError as error:
        raise InvalidError(f"{text!r} is not an IP address") from error


def parse_key(pem: str) -> ec.EllipticCurvePrivateKey:
    try:
        key = serialization.load_pem_private_key(pem.encode("utf-8"), password=None)
    except (ValueError, TypeError) as error:
        raise DamagedError("not a valid PEM private key") from error
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise DamagedError("not an EC private key")
    return key


def _require_pair(
    certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey, path: Path
) -> None:
    if certificate.public_key() != key.public_key():
        raise DamagedError(f"{path}: the certificate in this directory is for another key")


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8")
    except FileNotFoundError as error:
        raise NotFoundError(
            f"{path} does not exist", hint="join a cluster: `vastskyctl join TOKEN`"
        ) from error
    except ValueError as error:
        raise DamagedError(f"{path} is not text") from error
