"""Bundles the ports with which a node is built."""

from typing import TYPE_CHECKING

import msgspec

from vastskyd.manager.issuer import Issuer
from vastskyd.ports.backup_runner import BackupRunner
from vastskyd.ports.disks import Disks, Smart
from vastskyd.ports.host import Clock, DesiredStateMemory, GenerationMemory, Kernel, LegStartMemory
from vastskyd.ports.pair import PairPorts
from vastskyd.ports.peers import ClusterFinder, Peers
from vastskyd.ports.shared_records import ManagerMembers, SharedRecords
from vastskyd.ports.store import DatabaseFile
from vastskyd.ports.transport import Target

if TYPE_CHECKING:
    from vastskyd.manager.certificates import ClusterCa


class Ports(msgspec.Struct, frozen=True):
    """The host's implementations of all ports. Only a manager has `database` and `issuer`, and
    `shared` if there are several."""

    kernel: Kernel
    exports: Target
    disks: Disks
    smart: Smart
    backups: BackupRunner
    peers: Peers
    clock: Clock
    database: DatabaseFile | None = None
    issuer: Issuer | None = None
    shared: SharedRecords | None = None
    members: ManagerMembers | None = None
    generation: GenerationMemory | None = None
    head_memory: DesiredStateMemory | None = None
    leg_starts: LegStartMemory | None = None
    ca: "ClusterCa | None" = None
    pair: PairPorts | None = None
    finder: ClusterFinder | None = None
