"""Defines the files and messages between vastskyd and the units of an object store's volume.

The units outlive an upgrade of vastskyd, so these records follow the usual compatibility rules.
"""

from typing import Final

from vastskyd.model.cluster.objects.services import GatewayReport, LocatedVersion, ObjectService
from vastskyd.model.record import SparseRecord

# Below the volume's settings directory. The units can only read `service`.
SERVICE_DIRECTORY: Final = "service"
SETTINGS_FILE: Final = "service/settings.json"
AUTHORITY_FILE: Final = "service/authority.pem"
IDENTITY_FILE: Final = "service/identity.pem"
S3_IDENTITY_FILE: Final = "service/s3.pem"
HISTORY_FILE: Final = "service/history"
CONTROL_DIRECTORY: Final = "control"
GATEWAY_SOCKET: Final = "control/gateway"
GATEWAY_LOADING_FILE: Final = "control/gateway.loading"
GATEWAY_PROBLEM_FILE: Final = "control/gateway.problem"
INDEX_PROBLEM_FILE: Final = "control/index.problem"

CONTROL_TIMEOUT_S: Final = 10.0
LIBRARIES: Final = ("aiohttp", "asyncpg", "awscrt", "msgpack")
POSTGRESQL_DIRECTORIES: Final = (
    "/usr/lib/postgresql/*/bin",  # Debian
    "/usr/pgsql-*/bin",  # the PostgreSQL project's RPMs
    "/usr/bin",  # Fedora
    "/usr/lib64/pgsql/postgresql-*/bin",  # the previous version, in Fedora's postgresql-upgrade
)


class UnitSettings(SparseRecord):
    """The content of SETTINGS_FILE, in JSON."""

    service: ObjectService
    mount: str
    address: str = ""
    """The floating address, without a prefix length."""
    postgresql: tuple[str, ...] = POSTGRESQL_DIRECTORIES
    """Patterns for the directories of PostgreSQL's programs."""


class ControlRequest(SparseRecord):
    """One line of JSON. The gateway applies SETTINGS_FILE, replies and closes the connection."""

    locate: tuple[str, str] | None = None
    """A bucket and a key."""


class ControlReply(SparseRecord):
    """The gateway answers clients if neither `waiting` nor `problem` is set."""

    waiting: str = ""
    """What is unavailable, but expected to return."""
    problem: str = ""
    report: GatewayReport = GatewayReport()
    versions: tuple[LocatedVersion, ...] | None = None
    """None if no key was located."""
    no_such_bucket: bool = False
