"""Defines the requests that decide where volumes are stored, and the settings of new ones."""

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import ChangeRequest, JobRequest, UserRequest
from vastskyd.model.cluster.policies import VolumePolicy


class SetDiskClass(ChangeRequest):
    """Changes a disk's class. No data is moved."""

    disk: str
    disk_class: str
    """The disk's class, such as `ssd` or `hdd`: 1 to 32 lower-case letters, digits and hyphens."""


class SetSmartIgnored(ChangeRequest):
    """Sets whether a disk stays in use although it fails its SMART health check."""

    disk: str
    ignored: bool
    """Keep using the disk even if it fails its SMART health check."""


class SetVolumeClass(JobRequest):
    """Changes a volume's class, and moves its legs to disks of that class. The job completes when
    all legs are there."""

    volume: str
    disk_class: str
    """Store the volume only on disks of this class. API: An empty string allows any disk."""


class DiscardKeptLegs(ChangeRequest):
    """Wipes a volume's replaced legs, which are otherwise kept until their replacements are in
    sync."""

    volume: str


class SalvageVolume(JobRequest):
    """Copies a volume's lost blocks from its kept replicas. The warnings of a dry run name their
    disks, and say since when they may be stale. The job fails if blocks remain lost."""

    volume: str
    source: str = ""
    """Copy only from the replicas on this disk or node, which may also be current ones. API: The
    disk's id, NODE:PATH or NODE."""


class SetLocalCopy(ChangeRequest):
    """Sets whether a volume keeps a copy on its head."""

    volume: str
    local_copy: bool
    """Move one copy to the volume's head once it has been attached there for ten minutes."""


class Rebalance(JobRequest):
    """Moves legs from full disks to empty ones, and into the class of their volume. Returns the
    running job if there is one."""


class PlanRebalance(UserRequest):
    """Estimates what Rebalance would move."""

    ANSWER = views.RebalancePlan


class CreatePolicy(ChangeRequest):
    """Creates or replaces a policy for new volumes."""

    policy: VolumePolicy
    """The policy. Only its name is required."""
    replace: bool = False
    """Replace the policy with this name, and all its settings."""


class DeletePolicy(ChangeRequest):
    """Deletes a policy. Volumes keep their settings."""

    name: str
    """The policy's name."""


class ListPolicies(UserRequest):
    """Returns the policies, by precedence."""

    ANSWER = views.PolicyList
