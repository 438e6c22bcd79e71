"""A parity volume under a verifying writer, in a cluster whose hosts all have disks."""

import time
from contextlib import suppress

from tests.cluster.matrix import STILL_S
from tools.cluster import parity
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.hosts import MANAGER, MIB
from tools.lab.guest import Guest
from tools.lab.host import LabError
from vastskyd.model.api import views
from vastskyd.model.cluster.records import Layout
from vastskyd.model.cluster.scrubs import ScrubResult
from vastskyd.model.units import KIB

NAME = "data"
DEVICE = f"/dev/vastsky/{NAME}"
CHUNK_BYTES = 64 * KIB
LIMIT_S = 180
PAUSE_S = 0.05
"""Short enough that a power cut often interrupts a write."""

_DIAGNOSIS = (
    "cat /proc/mdstat; dmsetup status",
    "grep . /sys/block/md*/md/{array_state,sync_action,sync_max,suspend_*,dev-*/state}",
)
_MANAGER_DIAGNOSIS = (f"vastskyctl volume show {NAME}", "vastskyctl status", "vastskyctl events")


class ParityVolume:
    """Has checksummed content in every block. The writer overwrites the first block of each
    chunk, and goes to each leg in turn.

    The head has a leg, and a copy of the journal if a host other than the manager has both.
    """

    def __init__(
        self, cluster: Cluster, legs: int, mib: int = 32, layout: Layout = Layout.RAID5
    ) -> None:
        self.cluster = cluster
        cluster.ctl(f"volume create {NAME} {mib}M --layout {layout} --legs {legs}", LIMIT_S)
        journal = self.journal_hosts()
        head = min(self.leg_hosts(), key=lambda host: (host == MANAGER, host not in journal, host))
        cluster.ctl(f"volume attach {NAME} {head}", LIMIT_S)
        slots = mib * MIB // CHUNK_BYTES
        self.writer = Writer(
            cluster[head], DEVICE, NAME, slots=slots, pause_s=PAUSE_S, filled_bytes=mib * MIB
        ).fill()
        self.wait_for("redundant")
        array = self.array()
        assert (array.level, array.raid_disks, array.degraded) == (layout, legs, 0)
        assert (array.consistency_policy, array.chunk_size) == ("journal", CHUNK_BYTES)
        self.write()

    # --- state

    @property
    def head(self) -> Guest:
        return self.writer.guest

    def view(self) -> views.VolumeView:
        return self.cluster.volume(NAME)

    def array(self) -> parity.Array:
        (found,) = parity.arrays(self.head)
        return found

    def leg_hosts(self) -> set[str]:
        return {leg.node for leg in self.view().segments[0].legs}

    def journal_hosts(self) -> set[str]:
        return {leg.node for journal in self.view().journals for leg in journal.legs}

    def others(self) -> list[Guest]:
        """Returns the hosts that are neither head nor manager, those without the journal first."""
        journal = self.journal_hosts()
        names = set(self.cluster.all) - {MANAGER, self.head.name}
        return [self.cluster[name] for name in sorted(names, key=lambda n: (n in journal, n))]

    def wait_for(self, health: str) -> None:
        self.cluster.healthy(NAME, health, LIMIT_S)

    # --- the writer

    def write(self) -> None:
        self.writer.begin().goes_on(20)

    def stop_and_verify(self) -> None:
        print(self.writer.end())
        self.writer.verify()

    def assert_writes_wait(self, since: int) -> None:
        """The writer has no error, and is stuck `since` it had this count. It may still complete
        the few writes that come before the next one to a missing leg."""
        time.sleep(STILL_S)
        self.writer.check()
        assert self.writer.count() < since + self.view().copies

    def cut_power(self) -> Guest:
        """Cuts the power of the head, and returns it."""
        self.writer.check()
        self.head.kill()
        self.writer.lost_power()
        return self.head

    def fail_over(self, head: Guest, options: str = "") -> Writer:
        """Returns the former head's writer. The new head's is not started yet."""
        self.cluster.ctl(f"volume failover {NAME} {head.name} --yes {options}", LIMIT_S)
        former, self.writer = self.writer, self.writer.moved_to(head)
        return former

    # --- the end of a test

    def scrub(self, options: str = "") -> ScrubResult:
        self.cluster.ctl(f"volume scrub {NAME} {options}", LIMIT_S)
        result = self.view().scrubbed
        assert result is not None
        assert result.checked_bytes
        assert not result.skipped
        return result

    def finish(self) -> None:
        """Waits for full redundancy, checks all data and parity, and deletes the volume."""
        self.wait_for("redundant")
        self.writer.goes_on()
        self.stop_and_verify()
        result = self.scrub()
        assert (result.undecided_bytes, result.repaired_bytes) == (0, 0), result.message
        self.delete()

    def delete(self) -> None:
        self.cluster.ctl(f"volume detach {NAME}", LIMIT_S)
        self.cluster.ctl(f"volume delete {NAME} --yes", LIMIT_S)
        self.cluster.clean()
        eventually("the extents are wiped", self._is_wiped, LIMIT_S)

    def _is_wiped(self) -> bool:
        return not any("wiping" in disk.message for disk in self.cluster.hosts.disks())


def print_diagnosis(cluster: Cluster) -> None:
    """Adds the state of the arrays to the report of a failed test."""
    for name in cluster.all:
        with suppress(LabError):
            for command in (*_DIAGNOSIS, *(_MANAGER_DIAGNOSIS if name == MANAGER else ())):
                result = cluster[name].run(command, 15, check=False)
                print(f"{name}# {command}\n{result.stdout}")
