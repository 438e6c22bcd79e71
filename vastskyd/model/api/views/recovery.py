"""Defines the views of the recovery of the manager's database."""

from vastskyd.model.cluster.identity import start_caution
from vastskyd.model.record import Duration, Record


class RecoveredVolume(Record):
    """A volume that was found on the disks."""

    name: str
    """The volume's name."""
    size_bytes: int
    """The volume's size."""
    copies: int
    """The number of legs of each segment."""
    head: str
    """The node that the volume is attached to; empty if it is detached."""
    legs: int
    """The number of the volume's legs."""
    legs_seen: int
    """The number of legs on disks that were found."""
    parity_legs: int = 0
    """How many of each segment's legs are parity legs."""


class RecoveryView(Record):
    """What a rebuild of the manager's lost database would find, or has found."""

    recovering: bool
    """Whether the manager still has no database."""
    why: str
    """Why the manager has no database, or why a rebuild is previewed; empty if neither."""
    nodes: tuple[str, ...] = ()
    """The nodes that answered."""
    disks: int = 0
    """The number of disks that were found."""
    volumes: tuple[RecoveredVolume, ...] = ()
    """The volumes that were found."""
    missing: tuple[str, ...] = ()
    """The hosts and disks that others mention and that were not found."""
    blocked: tuple[str, ...] = ()
    """The reasons why the database cannot be rebuilt."""
    listens_s: Duration = 0.0
    """How long the manager still waits for hosts to connect; 0 if it no longer does."""
    notes: tuple[str, ...] = ()
    """Further remarks, as sentences."""
    kept_as: str = ""
    """The name under which the previous database was kept; empty if there was none."""
    lost: tuple[str, ...] = ()
    """The volumes that cannot be used unless missing disks return."""
    in_use: tuple[str, ...] = ()
    """The volumes that block the rebuild unless they are abandoned."""
    warnings: tuple[str, ...] = ()
    """What must be true before the rebuild, as sentences."""
    outsiders: tuple[str, ...] = ()
    """The missing nodes that have to join, and may be managers of an earlier cluster."""

    def command(self) -> str:
        """Returns the command that continues without what is missing."""
        options = ["--allow-missing", *(f"--abandon {name}" for name in self.in_use)]
        again = [] if self.recovering else ["--again"]
        return f"`{' '.join(('vastskyctl cluster recover', *again, *options))}`"

    def blocked_hint(self) -> str:
        hint = (
            f"start the hosts that have these disks{start_caution(self.outsiders)}, then try again"
        )
        give_up = f"; if they are lost, fail the I/O of {', '.join(self.in_use)}: {self.command()}"
        return hint + give_up * bool(self.in_use)

    def missing_hint(self) -> str:
        return (
            f"start any missing hosts{start_caution(self.outsiders)} and try again, or continue"
            f" without what is missing: {self.command()}"
        )
