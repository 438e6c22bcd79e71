"""Defines the failure domains that a cluster can keep copies apart in."""

from enum import StrEnum


class FailureDomain(StrEnum):
    """What two copies of a segment must not share."""

    HOST = "host"
    DISK = "disk"  # copies may share a host, and are lost with it
