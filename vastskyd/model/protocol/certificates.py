"""Defines when certificates are renewed, and the manager's records of them.

Only the manager's own vastskyd sends the requests defined here. Other nodes are identified by
the certificate of their session.
"""

from datetime import UTC, datetime
from typing import Final

from vastskyd.model.api.requests import ChangeRequest
from vastskyd.model.ca_change import CaChange, CaStep
from vastskyd.model.ids import NodeId
from vastskyd.model.record import PointInTime, Record

# An additional name in manager certificates. It contains a dot, so no node can have it.
MANAGER_NAME: Final = "manager.vastsky"
# Marks the certificate that `cluster restore` issues, which may be for a revoked key.
RESTORED_NAME: Final = "restored.vastsky"
DAY_S: Final = 86_400.0
# Certificates are backdated, because the clock of a joining host may not be set yet.
BACKDATED_S: Final = DAY_S
NODE_LIFE_S: Final = 1826 * DAY_S
CA_LIFE_S: Final = 3650 * DAY_S
# A certificate is renewed when this fraction of its lifetime is left: 20 months of five years.
_RENEWED_LEFT: Final = 1 / 3
# Warn this long before expiry. By then the host has tried to renew for eight months.
WARNED_S: Final = 365 * DAY_S


class Validity(Record):
    begins_s: PointInTime
    ends_s: PointInTime

    def is_due(self, whole_s: float, now_s: float) -> bool:
        """Returns whether a certificate with a lifetime of `whole_s` should be renewed.

        A certificate that is not valid yet was issued while a clock was wrong, and is also renewed.
        """
        return self.ends_soon(whole_s, now_s) or now_s < self.begins_s

    def ends_soon(self, whole_s: float, now_s: float) -> bool:
        return now_s >= self.ends_s - whole_s * _RENEWED_LEFT

    def is_over(self, now_s: float) -> bool:
        return now_s >= self.ends_s

    def includes(self, now_s: float) -> bool:
        return self.begins_s <= now_s < self.ends_s


class HostCertificates(Record):
    """A host's certificate state: the validity of its certificate, and the fingerprints of the
    issuing CA and of the trusted CAs. `is_manager`: the certificate contains MANAGER_NAME.
    """

    life: Validity
    issuer: str
    authorities: tuple[str, ...]
    is_manager: bool = False


class CaCertificate(Record):
    """A CA certificate. Certificates with the same `key` differ only in their validity."""

    fingerprint: str
    key: str
    pem: str
    life: Validity


class ClusterCas(Record):
    """The cluster's CAs: the signing CA and, during a rotation, the next or the previous one."""

    signing: CaCertificate
    next: CaCertificate | None = None
    before: CaCertificate | None = None

    @property
    def trusted(self) -> tuple[str, ...]:
        """The CA certificates that all hosts trust, as PEM, with the signing CA first."""
        return tuple(ca.pem for ca in (self.signing, self.next, self.before) if ca is not None)

    @property
    def step(self) -> CaStep:
        if self.next is not None:
            return CaStep.MADE
        return CaStep.NONE if self.before is None else CaStep.SIGNS


class IssueCertificate(ChangeRequest):
    """Requests a certificate for `node`, which is already authenticated. Answer: Renewed."""

    node: NodeId
    csr_pem: str


class ChangeAddresses(ChangeRequest):
    """Gives the only manager new addresses. `secret` is a join token's. Answer: Renewed."""

    secret: str
    addresses: tuple[str, ...]
    csr_pem: str


class ShownCertificate(Record):
    """A certificate that a node presented. `key` is the digest of its public key, and `restored`
    says that it contains RESTORED_NAME."""

    node: NodeId
    life: Validity
    key: str = ""
    restored: bool = False


class NoteCertificates(ChangeRequest):
    """Records certificates. `ca` is the current state of the cluster's CA, or None if it was not
    checked; `has_new_key`: the next CA has a new key. Answer: Done."""

    shown: tuple[ShownCertificate, ...] = ()
    ca: CaChange | None = None
    has_new_key: bool = False


def day(time_s: float) -> str:
    """Returns the date in UTC.

    >>> day(0.0)
    '1970-01-01'
    """
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%d")


def rejoin_hint(host: str) -> str:
    """Returns instructions for replacing a host's certificate that is no longer accepted."""
    return (
        "run `vastskyctl cluster token` on the manager's host, then `vastskyctl join TOKEN` on "
        f"{host} to get a new certificate; no data is lost"
    )
