"""Stores the cluster's CAs on the manager: the signing CA, its successor and its predecessor.

The successor is kept in a subdirectory until it is promoted. Of the predecessor only the
certificate is kept, for as long as hosts use it. An interrupted rotation leaves one of these
states.
"""

import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final

import msgspec
from cryptography import x509

from vastskyd.model.errors import NotFoundError
from vastskyd.model.protocol.certificates import CaCertificate, ClusterCas
from vastskyd.peers import private_files
from vastskyd.peers.ca import (
    CertificateAuthority,
    certificate_pem,
    fingerprint,
    life_of,
    parse_certificate,
    public_key_digest,
)

_NEXT: Final = "next"
_BEFORE: Final = "old-cert.pem"


class Authorities(msgspec.Struct, frozen=True):
    """The CAs in `directory`. `next` is the successor and `before` the predecessor, if any."""

    directory: Path
    signing: CertificateAuthority
    next: CertificateAuthority | None
    before: x509.Certificate | None

    @staticmethod
    def load(directory: Path) -> "Authorities":
        signing = CertificateAuthority.load(directory)
        try:
            following = CertificateAuthority.load(directory / _NEXT)
        except NotFoundError:
            following = None
        if following is not None and following.certificate == signing.certificate:
            following = None
        before = None
        if (directory / _BEFORE).exists():
            before = parse_certificate((directory / _BEFORE).read_text("utf-8", "replace"))
        if before == signing.certificate:
            before = None
        return Authorities(directory, signing, following, before)

    def certificates(self) -> ClusterCas:
        """Returns the certificates without their keys, for the manager to plan the rotation."""
        others = (None if self.next is None else self.next.certificate, self.before)
        following, before = (None if each is None else _ca(each) for each in others)
        return ClusterCas(signing=_ca(self.signing.certificate), next=following, before=before)

    def begin(self, now_s: float, *, new_key: bool) -> "Authorities":
        """Creates the successor. Without `new_key` it differs only in its later expiry, and hosts
        accept certificates from either CA."""
        shutil.rmtree(self.directory / _NEXT, ignore_errors=True)
        self.signing.extended(now_s, new_key=new_key).save(self.directory / _NEXT)
        return Authorities.load(self.directory)

    def promote(self) -> "Authorities":
        """Makes the successor the signing CA."""
        if self.next is not None:
            private_files.write(self.directory, {_BEFORE: self.signing.certificate_pem})
            self.next.save(self.directory)
            shutil.rmtree(self.directory / _NEXT, ignore_errors=True)
        return Authorities.load(self.directory)

    def forget(self) -> "Authorities":
        """Removes the predecessor."""
        (self.directory / _BEFORE).unlink(missing_ok=True)
        return Authorities.load(self.directory)


def read_files(directory: Path) -> dict[str, str]:
    """Returns the contents of all files, keyed by their paths relative to `directory`."""
    return {
        str(path.relative_to(directory)): path.read_text("ascii", "replace")
        for path in sorted(directory.rglob("*.pem"))
    }


def write_files(directory: Path, texts: Mapping[str, str]) -> None:
    """Replaces all files with `texts`. The successor's files are written first, as in `begin`."""
    if texts == read_files(directory):
        return
    following = {n.partition("/")[2]: t for n, t in texts.items() if n.startswith(f"{_NEXT}/")}
    own = {name: text for name, text in texts.items() if "/" not in name}
    shutil.rmtree(directory / _NEXT, ignore_errors=True)
    if following:
        private_files.write(directory / _NEXT, following)
    private_files.write(directory, own)
    if _BEFORE not in own:
        (directory / _BEFORE).unlink(missing_ok=True)


def _ca(certificate: x509.Certificate) -> CaCertificate:
    return CaCertificate(
        fingerprint=fingerprint(certificate),
        key=public_key_digest(certificate.public_key()),
        pem=certificate_pem(certificate),
        life=life_of(certificate),
    )
