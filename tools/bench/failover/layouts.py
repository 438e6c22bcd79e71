"""The hosts and file systems of a run, and what each candidate must do with them."""

from dataclasses import dataclass
from typing import NamedTuple, Protocol

from tools.lab.guest import Disk
from tools.lab.network import SUBNETS
from vastskyd.model.units import MIB

DISK = "nvme0"
SIZE_MIB = 64
MEMORY_MIB = 1024
FILE_SYSTEMS_MAX = 100
_METADATA_MIB = 16


@dataclass(frozen=True)
class Layout:
    """The first host coordinates the cluster. `failing` and `survivor` have the two replicas, and
    any other host only votes. The file systems start on the survivor, and move to the failing host,
    which then loses power."""

    title: str
    hosts: tuple[str, ...]
    failing: str
    survivor: str

    @property
    def heads(self) -> tuple[str, str]:
        return self.survivor, self.failing

    @property
    def is_pair(self) -> bool:
        """Whether no third host votes, so that both candidates need fence devices."""
        return len(self.hosts) == len(self.heads)

    def disks(self, count: int) -> dict[str, list[Disk]]:
        disk = Disk(DISK, (count + 1) * (SIZE_MIB + _METADATA_MIB) * MIB)
        return {host: [disk] if host in self.heads else [] for host in self.hosts}


_TWO, _THREE = ("host1", "host2"), ("host1", "host2", "host3")
LAYOUTS = {
    "leader": Layout("three hosts, whose coordinator fails", _THREE, "host1", "host2"),
    "follower": Layout("three hosts, whose coordinator survives", _THREE, "host2", "host1"),
    "pair": Layout("two hosts, whose coordinator fails", _TWO, "host1", "host2"),
    "pair-standby": Layout("two hosts, whose coordinator survives", _TWO, "host2", "host1"),
}


class FileSystem(NamedTuple):
    number: int

    @property
    def name(self) -> str:
        return f"fs{self.number}"

    @property
    def address(self) -> str:
        return f"{SUBNETS['A']}.{100 + self.number}"


class Candidate(Protocol):
    """A running cluster that serves the file systems."""

    @property
    def daemons(self) -> str:
        """A pattern for the names of its services."""

    def directory(self, file_system: FileSystem) -> str: ...

    def coordinator(self) -> str: ...

    def await_health(self, host: str) -> None:
        """Waits until `host` serves all file systems, and the other head could take over."""

    def evacuate(self, host: str) -> None:
        """Starts a planned move of everything on this host."""

    def resume(self, host: str) -> None:
        """Reverses `evacuate`, without moving anything back."""

    def remarks(self, cut_s: float) -> list[str]:
        """Returns what explains or distorts the run, given the time of the power cut."""
