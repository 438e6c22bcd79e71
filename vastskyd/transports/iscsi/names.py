"""Names iSCSI targets and initiators, and derives both sides' secrets from an export's name.

Each extent has its own target. Its name contains the epoch, so a fenced head no longer finds it.
Each connection has its own initiator name. The kernel stores both, so vastskyd needs no records of
its connections.
"""

import hashlib
import re

from vastskyd.model.device_names import PathName
from vastskyd.model.export_names import IQN_PREFIX
from vastskyd.model.ids import ExtentId

HEAD_USER, TARGET_USER = "head", "target"
"""The CHAP user names of both sides. Only the secrets identify them."""

_TARGET = re.compile(re.escape(IQN_PREFIX) + r"extent\.([0-9a-f]{16})\.(\d{1,10})")
_INITIATOR = re.compile(re.escape(IQN_PREFIX) + r"path\.(\d{1,2})\.(\d{1,10})")
_SECRET_DIGITS = 32


def target_name(extent: ExtentId, epoch: int) -> str:
    return f"{IQN_PREFIX}extent.{extent}.{epoch}"


def parse_target(name: str) -> tuple[ExtentId, int] | None:
    """Returns the extent and the epoch, None if the target is not vastskyd's."""
    match = _TARGET.fullmatch(name)
    return None if match is None else (ExtentId(match[1]), int(match[2]))


def initiator_name(path: PathName) -> str:
    return f"{IQN_PREFIX}path.{path.network}.{path.turn}"


def parse_path(target: str, initiator: str) -> PathName | None:
    """Returns the name of a connection, None if it is not vastskyd's."""
    served, match = parse_target(target), _INITIATOR.fullmatch(initiator)
    if served is None or match is None:
        return None
    return PathName(*served, int(match[1]), int(match[2]))


def target_secret(export_name: str) -> str:
    """Returns the target's secret for mutual CHAP.

    It is a hash of the export's name, which is the head's secret: the two must differ (RFC 7143,
    12.1.3).
    """
    return hashlib.sha256(f"target {export_name}".encode()).hexdigest()[:_SECRET_DIGITS]
