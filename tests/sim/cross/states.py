"""The states of the cross matrix: what is going on when an operation is requested."""

import asyncio
import contextlib
import re
from collections.abc import Collection

from tests.sim import moves, stores
from tests.sim.cross import operations
from tests.sim.cross.operations import Operation
from tests.sim.cross.scenario import SETTLE_S, Scenario, Setup
from tests.sim.fixtures.losses import copies_of, until_lost
from tests.sim.health import faults
from tests.sim.invariants import NOTICED_S
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.histories import split_suffix
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.keys import HEADER_BYTES
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.blocks import IoError


class State:
    """A healthy cluster, and the base of all other states."""

    without_other = False
    blocks_writes = False

    def __init__(self, scenario: Scenario) -> None:
        self.scenario = scenario
        self.cluster = scenario.cluster
        self.world = scenario.world

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return True

    def reason(self, operation: Operation) -> str:
        """Returns a pattern for what a refusal or a waiting job has to say. Empty if the state is
        no reason for either."""
        return ""

    async def prepare(self) -> None:
        """Does what has to precede the operation's preparation."""

    async def begin(self) -> None:
        pass

    async def end(self) -> None:
        pass


class WithSnapshot(State):
    async def begin(self) -> None:
        await self.scenario.checker.snapshots.make(self.scenario.name, "earlier")
        self.scenario.expected.snapshots.append("earlier")


class Served(State):
    operation: type[Operation] = operations.Serve

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return not setup.shared

    async def begin(self) -> None:
        serve = self.operation(self.scenario)
        await serve.start()
        await serve.completed(None)


class Mounted(Served):
    operation = operations.ServeMount


class WithStore(State):
    """The volume's head also serves an object store."""

    def reason(self, operation: Operation) -> str:
        if isinstance(operation, operations.CreateStore):
            return "not enough space"
        is_emptying = isinstance(operation, operations.EmptyHead | operations.ReplaceHead)
        return "no other host" if is_emptying else ""  # the index has a copy on each of three hosts

    async def begin(self) -> None:
        copies, head = self.scenario.setup.mirrors, self.scenario.head
        request = stores.new_store("other", copies=copies, head=head, address="192.0.2.21/24")
        await self.cluster.do(request)

    async def end(self) -> None:
        await stores.until_state(self.cluster, "serving", name="other")
        stores.put(self.cluster, "a", through="other-index")
        await self.cluster.do(requests.DeleteStore(store="other"))


# --- a host is unavailable --------------------------------------------------------------------


class _WithoutOther(State):
    without_other = True

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.hosts > 1

    def reason(self, operation: Operation) -> str:
        return rf"\b{self.scenario.other}\b" if operation.needs_hosts else ""


class _PowerCut(_WithoutOther):
    async def begin(self) -> None:
        self.world.power_cut(self.scenario.other)

    async def end(self) -> None:
        self.cluster.power_on(self.scenario.other)


class HostJustDied(_PowerCut):
    """The cluster has not noticed yet."""

    def reason(self, operation: Operation) -> str:
        if isinstance(operation, operations.Move):  # its head sees only that a flush is late
            return f"{super().reason(operation)}|writes wait for a leg"
        return super().reason(operation)


class HostDown(_PowerCut):
    async def begin(self) -> None:
        await super().begin()
        await self.scenario.overwrite(self.scenario.places[:4])
        await self.cluster.until("the host is unreachable", 60, self._is_noticed)
        await asyncio.sleep(self.world.cut_s[self.scenario.other] + NOTICED_S - self.world.now_s())

    async def _is_noticed(self) -> bool:
        shown: views.NodeList = await self.cluster.ask(requests.ListNodes(node=self.scenario.other))
        return shown.nodes[0].state == "unreachable"


class HostDownWithSnapshot(HostDown):
    async def begin(self) -> None:
        await WithSnapshot(self.scenario).begin()
        await super().begin()


class HostDownWithMount(HostDown):
    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.hosts > 1 and not setup.shared

    async def begin(self) -> None:
        await Mounted(self.scenario).begin()
        await super().begin()


class InMaintenance(_WithoutOther):
    """The host may be switched off, and is still on."""

    async def begin(self) -> None:
        force = self.cluster.state().volume_named("ballast0") is not None  # it has a single copy
        await self.cluster.do(requests.MaintainNode(node=NodeId(self.scenario.other), force=force))

    async def end(self) -> None:
        self.cluster.power_on(self.scenario.other)
        await self.cluster.ask(requests.ResumeNode(node=NodeId(self.scenario.other)))


class OffForMaintenance(InMaintenance):
    async def begin(self) -> None:
        await super().begin()
        await HostDown(self.scenario).begin()


class DiskMissing(State):
    """What a single host has in place of a host that is down."""

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.hosts == 1

    def reason(self, operation: Operation) -> str:
        return self._media.serial if operation.needs_hosts else ""

    async def begin(self) -> None:
        leg = self.cluster.state_of(self.scenario.name).segments[0].legs[0]
        self._fault = contextlib.ExitStack()
        self._fault.enter_context(self.scenario.faults.during("n1"))
        self._media = self.world.hosts["n1"].pull(self.cluster.state().disk_of(leg.extent).serial)
        await self.cluster.until("the disk is missing", 60, self._is_noticed)

    async def _is_noticed(self) -> bool:
        status = await self.cluster.status()
        return status.disks_online < status.disks

    async def end(self) -> None:
        self.world.hosts["n1"].insert(self._media)
        self._fault.close()


# --- the manager is new -------------------------------------------------------------------------


class ManagerJustRestarted(State):
    """No host has reported, and one takes several seconds to reconnect."""

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.managers == 1

    async def begin(self) -> None:
        self.world.kill_daemon("n1")
        if others := [name for name in self.cluster.heads if name != "n1"]:
            late, network = self.scenario.rng.choice(others), self.world.network
            network.cut_control("n1", late)
            asyncio.get_running_loop().call_later(10, network.heal)


class LeaderJustChanged(State):
    """No host has reported to the new leader, and the former one is still restarting."""

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.managers > 1

    async def begin(self) -> None:
        shared, former = self.world.shared, self.scenario.other
        self.world.kill_daemon(former, down_s=6.0)
        await self.cluster.until("another leads", 30, lambda: shared.leader not in ("", former))


# --- no space -----------------------------------------------------------------------------------


class PoolFull(State):
    """Other volumes fill the disks, and writes wait for space in the volume's pool."""

    blocks_writes = True

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return not setup.is_large  # its pool takes millions of writes

    def reason(self, operation: Operation) -> str:
        if isinstance(operation, operations.RollBack | operations.Compact | operations.Replace):
            return "in use"  # by the writes that wait
        if isinstance(operation, operations.ReplaceHead | operations.StopCluster):
            return "in use|space|full"
        if isinstance(operation, operations.MaintainHead) and self.scenario.setup.shared:
            return "space|room|full"  # the hand-over waits for the writes
        return "space|room|full|can use only" if operation.needs_space else ""

    async def begin(self) -> None:
        scenario = self.scenario
        await WithSnapshot(scenario).begin()
        self._fillers: list[str] = []
        while size_bytes := await self._largest_bytes():
            self._fillers.append(f"filler{len(self._fillers)}")
            await self.cluster.create(self._fillers[-1], size_bytes, scenario.setup.mirrors)
        for _ in range(8):
            writes = [scenario.checker.write(scenario.head, "v", each) for each in scenario.places]
            _, waiting = await asyncio.wait(map(self.cluster.spawn, writes), timeout=10)
            if waiting:
                assert (await self.cluster.volume("v")).health == "stalled"
                return
            if not await self._snapshot():
                await self._replace_first_snapshot()
        raise AssertionError("the pool does not fill up")

    async def _snapshot(self) -> bool:
        names = self.scenario.expected.snapshots
        job = await self.scenario.checker.snapshots.make("v", name := f"earlier{len(names)}")
        if job.state is JobState.DONE:
            names.append(name)
        return job.state is JobState.DONE

    async def _replace_first_snapshot(self) -> None:
        """The writes have just fitted, and left too little space for another snapshot."""
        scenario = self.scenario
        scenario.expected.snapshots.remove("earlier")
        del scenario.checker.snapshots.known["v@earlier"]
        await self.cluster.ask(requests.DeleteSnapshot(volume="v", snapshot="earlier"))
        assert await self._snapshot()

    async def _largest_bytes(self) -> int:
        request = requests.ExplainPlacement(size_bytes=16 * MIB, copies=self.scenario.setup.mirrors)
        placement: views.Placement = await self.cluster.ask(request)
        header_bytes = HEADER_BYTES if self.cluster.encrypted else 0
        return max(0, placement.largest_bytes - header_bytes)

    async def end(self) -> None:
        for name in self._fillers:
            await self.cluster.delete(name)


# --- the volume has an error --------------------------------------------------------------------


class LostBlock(State):
    """No leg can read one block. When the disks recover, it must return with its contents."""

    # md may overwrite one of these copies.
    _resynced: Collection[str] = ()

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.layout is Layout.RAID1 and not (setup.is_large or setup.encrypted)

    def reason(self, operation: Operation) -> str:
        if isinstance(operation, operations.ReplaceHead):
            return "last copy of a lost block"
        if isinstance(operation, operations.ChangeClass):
            return "has lost blocks"
        copies = isinstance(
            operation, operations.Clone | operations.Compact | operations.ChangeLayout
        )
        return (
            "has lost .* to bad sectors" if copies or type(operation) is operations.BackUp else ""
        )

    async def prepare(self) -> None:
        """Reserves the block, so that no program overwrites it."""
        scenario = self.scenario
        self._place = scenario.places.pop(-3)
        await scenario.overwrite([self._place])
        self._tag = scenario.checker.grains["v"].pop(self._place).acked

    async def begin(self) -> None:
        self._fault = contextlib.ExitStack()
        self._fault.enter_context(self.scenario.faults.during())
        self._copies = copies_of(self.cluster, self._tag)
        await self._lose()
        await until_lost(self.cluster)

    async def _lose(self) -> None:
        for media, grain in self._copies.values():
            media.unreadable[grain] = None
        assert not await self._is_readable()

    async def _is_readable(self) -> bool:
        head = self.world.hosts[await self.scenario.device_host()]
        with contextlib.suppress(IoError, NotFoundError):
            assert await head.read(self.scenario.name, self._place) == self._tag
            return True
        return False

    async def end(self) -> None:
        changed = [leg for leg, (on, at) in self._copies.items() if on.data.get(at) != self._tag]
        may_change = [leg for leg in changed if leg in self._resynced][:1]
        assert changed == may_change, "a possible last copy was overwritten"
        for extent, (media, grain) in self._copies.items():
            assert extent in self.cluster.state().extents, "a possible last copy was released"
            media.unreadable.pop(grain, None)
        assert not (await self.cluster.volume(self.scenario.name)).is_healthy()
        await self.cluster.until("the block returns", SETTLE_S, self._is_readable)
        self._fault.close()


class KeptLeg(LostBlock):
    """The rebuild after a disk was unplugged has met the bad sector. That disk is back."""

    async def _lose(self) -> None:
        cluster, state = self.cluster, self.cluster.state()
        kept = max(self._copies, key=lambda each: state.disk_of(each).node == self.scenario.head)
        host, unplugged = self.world.hosts[state.disk_of(kept).node], self._copies[kept][0]
        await moves.add_disk(cluster, host.name)
        # md resyncs recent writes between the remaining legs, even if it cannot read its source.
        self._resynced = self._copies.keys() - {kept} if len(self._copies) > 2 else ()
        for media, grain in self._copies.values():
            media.unreadable[grain] = None
        host.pull(unplugged.serial)
        await until_lost(cluster)
        await cluster.until("it is rebuilt", SETTLE_S, cluster.redundant)
        host.insert(unplugged)
        await cluster.until(
            "the disk is back", 60, lambda: cluster.state().disk_of(kept).state == "online"
        )
        assert cluster.state().extents[kept].kept_at


class SplitBrain(State):
    """Another volume is recorded as the other side. A real split would also duplicate the volumes
    that the operation has prepared."""

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.managers == 1

    def reason(self, operation: Operation) -> str:
        return "split brain" if isinstance(operation, operations.Compact) else ""

    async def begin(self) -> None:
        cluster = self.cluster
        await cluster.create("second", 8 * MIB, 2)
        self.world.kill_daemon("n1")
        records = Transaction(cluster.state())
        second = records.volume("second")
        self._name = f"v{split_suffix(second.id)}"
        records.update(second, name=self._name, split_from=records.volume("v").id)
        cluster.records.commit(records.puts(), records.deletes())
        await cluster.until("it is the only fault", 120, self._is_only_fault)

    async def _is_only_fault(self) -> bool:
        status = await self.cluster.status()
        kinds = [each.kind for each in faults(status)]
        return status.nodes_online == status.nodes and kinds == ["split-brain"]

    async def end(self) -> None:
        for name in (self.scenario.name, self._name):
            assert "split brain" in (await self.cluster.volume(name)).message
        await self.cluster.delete(self._name)


# --- another operation is running -----------------------------------------------------------


class _Running(State):
    operation: type[Operation]
    # What an operation that has to wait for this one says.
    words = ""
    # Why this one may fail when another has intervened.
    failures = "superseded|by a detach"

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return cls.operation.applies(setup, without_other=False)

    def reason(self, operation: Operation) -> str:
        if isinstance(operation, operations.Compact):
            return "has snapshots or unfinished clones|is being repaired, changed or read"
        if isinstance(operation, operations.Replace):
            return "has a backup job"
        return self.words if operation.is_exclusive else ""

    async def begin(self) -> None:
        await self.scenario.settle()
        self._first = self.operation(self.scenario)
        await self._first.prepare()
        self._first.asked_s = self.world.now_s()
        self._job = await self._first.start()
        await asyncio.sleep(self.scenario.rng.choice((0.0, 0.05, 0.3)))

    async def end(self) -> None:
        job = self._job
        if job is not None:
            async with asyncio.timeout(SETTLE_S):
                job = await self.cluster.job(job)
            if job.state is JobState.FAILED and re.search(self.failures, job.message):
                return
            assert job.state is JobState.DONE, f"the first operation failed: {job.message}"
        await self._first.completed(job)


class Growing(_Running):
    operation = operations.Grow
    words = "growing"


class Snapshotting(_Running):
    operation = operations.Snapshot


class Cloning(_Running):
    operation = operations.Clone
    # A thin clone that needs more space is refused it for the same reasons as a new one.
    failures = rf"{_Running.failures}|cannot get .* in maintenance"


class BackingUp(_Running):
    operation = operations.BackUp


class ChangingLayout(_Running):
    operation = operations.ChangeLayout


class Widening(_Running):
    operation = operations.Widen

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.has_parity and setup.copies < setup.hosts


class Moving(_Running):
    operation = operations.Move

    def reason(self, operation: Operation) -> str:
        is_group = isinstance(operation, operations.SnapshotGroup)
        return "being attached or detached" if is_group else super().reason(operation)


class ChangingTransport(_Running):
    operation = operations.ChangeTransport


class ChangingManagers(_Running):
    operation = operations.ChangeManagers
    failures = "a later request replaced this one"  # replacing a host moves its manager role

    def reason(self, operation: Operation) -> str:
        return "unreachable|not online"  # hosts and the manager restart

    @classmethod
    def applies(cls, setup: Setup) -> bool:
        return setup.hosts == 3


class Rebuilding(HostDown):
    """The host has just returned, and its copies catch up."""

    without_other = False

    def reason(self, operation: Operation) -> str:
        return ""

    async def begin(self) -> None:
        await super().begin()
        await self.scenario.overwrite(self.scenario.places)
        self.cluster.power_on(self.scenario.other)
        await self.cluster.until("the host is back", 60, self._is_back)

    async def _is_back(self) -> bool:
        status = await self.cluster.status()
        return status.disks_online == status.disks


STATES: dict[str, type[State]] = {
    "healthy": State,
    "with-snapshot": WithSnapshot,
    "served": Served,
    "mounted": Mounted,
    "with-store": WithStore,
    "host-just-died": HostJustDied,
    "host-down": HostDown,
    "host-down-with-snapshot": HostDownWithSnapshot,
    "host-down-with-mount": HostDownWithMount,
    "in-maintenance": InMaintenance,
    "off-for-maintenance": OffForMaintenance,
    "disk-missing": DiskMissing,
    "manager-just-restarted": ManagerJustRestarted,
    "leader-just-changed": LeaderJustChanged,
    "pool-full": PoolFull,
    "lost-block": LostBlock,
    "kept-leg": KeptLeg,
    "split-brain": SplitBrain,
    "growing": Growing,
    "snapshotting": Snapshotting,
    "cloning": Cloning,
    "backing-up": BackingUp,
    "changing-layout": ChangingLayout,
    "widening": Widening,
    "moving": Moving,
    "changing-transport": ChangingTransport,
    "changing-managers": ChangingManagers,
    "rebuilding": Rebuilding,
}
