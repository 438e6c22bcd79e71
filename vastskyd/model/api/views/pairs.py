"""Defines the views of a takeover by the standby manager, and of fence devices."""

from vastskyd.model.ids import NodeId
from vastskyd.model.record import PointInTime, Record


class Takeover(Record):
    """A takeover of the manager's role by this host."""

    node: NodeId
    """This host, which is the manager afterwards."""
    other: NodeId
    """The other host of the pair, which must be off."""
    changed: bool = True
    """False if this host already leads the cluster."""
    last_answer_s: PointInTime = 0.0
    """When the other host is last known to have answered; 0 if unknown."""
    complete_until_s: PointInTime = 0.0
    """This host has every write if the other host has been off since this time; 0 if that cannot
    be said."""
    risks: tuple[str, ...] = ()
    """Why the takeover needs `--force`, as sentences; empty if it does not."""
    volumes: tuple[str, ...] = ()
    """The volumes to which the other host may have written alone, at most 100."""
    volume_count: int = 0
    """The number of those volumes."""
    unavailable: tuple[str, ...] = ()
    """The volumes without an in-sync leg on a reachable host, at most 100."""
    needs_recovery: bool = False
    """Whether this host's records are outdated, so that `vastskyctl cluster recover` must
    follow."""


class FenceDeviceView(Record):
    """A fence device, without its secret options."""

    agent: str
    """The name of its fence agent."""
    tested: bool
    """Whether it has passed `vastskyctl node fence`. Only then is it used."""


class FenceTest(Record):
    """A fence device that has switched its host off, and is switching it on again."""

    node: NodeId
    """The host that was switched off."""
    agent: str
    """The name of the device's fence agent."""
    device: int
    """The device's position among those of the host, from 1."""
    took_over: bool
    """Whether that host was the manager, so that this one has taken over."""
