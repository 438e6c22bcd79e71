"""A simulated cluster of real daemons, and those who use it: an administrator and programs.

Make it inside `loop.run`. The administrator asks any daemon that lives, again and again while the
manager is away, as a person would.
"""

import asyncio
import contextlib
import math
import random
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from typing import Any

import msgspec

from tests.sim.refusals import is_documented
from tests.sim.snapshots import Snapshots
from vastskyd.manager.rules.hosts.managers import AUTO_MANAGERS
from vastskyd.manager.state.access import needs_trust
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.disks import Extent
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.keys import id_of_key, make_key
from vastskyd.model.cluster.records import (
    AttachmentState,
    CacheMode,
    Encryption,
    Layout,
    Role,
    Transport,
    Volume,
    VolumeState,
)
from vastskyd.model.device_names import is_base, parse_extent_uuid, volume_dm_name
from vastskyd.model.errors import ExistsError, NotFoundError, UnreachableError, VastskyError
from vastskyd.model.ids import DiskId, JobId, NodeId
from vastskyd.model.ondisk.disk_metadata_slots import Current, choose
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.record import Record
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.units import GRAIN_BYTES, MD_DATA_OFFSET_BYTES, MIB
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator.cluster import CLUSTER as CLUSTER  # noqa: PLC0414
from vastskyd.simulator.cluster import (
    PORT,
    DaemonCluster,
    Shape,
    manager_candidates,
    with_default_managers,
)
from vastskyd.simulator.cluster import OpenIssuer as OpenIssuer  # noqa: PLC0414
from vastskyd.simulator.faults import FaultPlan
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock
from vastskyd.simulator.kernel.devicemapper.pool import ThinTable
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.simulator.kernel.nbd import NbdBlock
from vastskyd.simulator.world import PLAIN_HARDWARE, Hardware, World

LEG_TIMEOUT_S = 3.0
REBUILD_DELAY_S = 40.0
SMART_INTERVAL_S = 30.0
TUNING = Tuning(LEG_TIMEOUT_S, SMART_INTERVAL_S)
ASK_AGAIN_S = 0.5
JOB_WAIT_S = 5.0
KEY = make_key("1" * 64)

POLICY = Policy(
    rebuild_delay_s=REBUILD_DELAY_S,
    segment_max_bytes=16 * MIB,
    attach_timeout_s=60.0,
    write_back_on_fast_disks=True,  # simulated disks are fast, unless a test changes them
)

APART: Shape = {
    "h1": ((Role.MANAGER, Role.HEAD), 0),
    "h2": ((Role.HEAD,), 0),
    "s1": ((Role.STORAGE,), 1),
    "s2": ((Role.STORAGE,), 1),
    "s3": ((Role.STORAGE,), 1),
}
TOGETHER: Shape = {
    "n1": ((Role.MANAGER, Role.STORAGE, Role.HEAD), 1),
    "n2": ((Role.STORAGE, Role.HEAD), 1),
    "n3": ((Role.STORAGE, Role.HEAD), 2),
}
# Storage hosts in two racks, a host alone in the third.
RACKED: Shape = {
    "h1": ((Role.MANAGER, Role.HEAD), 0),
    "h2": ((Role.HEAD,), 0),
    "a1": ((Role.STORAGE,), 1),
    "a2": ((Role.STORAGE,), 1),
    "b1": ((Role.STORAGE,), 1),
    "b2": ((Role.STORAGE, Role.HEAD), 1),
    "c1": ((Role.STORAGE,), 1),
}
RACKS = {"a1": "a", "a2": "a", "b1": "b", "b2": "b", "c1": "c"}


# Three managers, two of them heads.
THREE_MANAGERS: Shape = {
    "m1": ((Role.MANAGER, Role.HEAD), 0),
    "m2": ((Role.MANAGER, Role.HEAD), 0),
    "m3": ((Role.MANAGER,), 0),
    "s1": ((Role.STORAGE,), 1),
    "s2": ((Role.STORAGE,), 1),
    "s3": ((Role.STORAGE,), 1),
}
# All roles on one host.
ALONE: Shape = {"n1": ((Role.MANAGER, Role.STORAGE, Role.HEAD), 3)}
# It got company: of three copies it has two.
UNEVEN: Shape = ALONE | {"n2": ((Role.STORAGE, Role.HEAD), 2)}


def kept_apart(seed: int, shape: Shape) -> tuple[Shape, FailureDomain]:
    """Of some seeds the cluster is one that began with a single host."""
    began_alone = not has_defaults(seed) and random.Random(f"{seed}:apart").random() < 0.4
    return (UNEVEN, FailureDomain.DISK) if began_alone else (shape, FailureDomain.HOST)


def has_defaults(seed: int) -> bool:
    return seed % 2 == 1


def encryption_of(seed: int) -> Encryption:
    """Most other seeds omit TLS, because only NBD supports it."""
    has_tls = has_defaults(seed) or random.Random(f"{seed}:encryption").random() < 0.2
    return Encryption.TLS if has_tls else Encryption.NONE


def with_three_heads(shape: Shape) -> Shape:
    if len(shape) < AUTO_MANAGERS:
        return TOGETHER
    heads = manager_candidates(shape)
    added = [name for name in shape if name not in heads][: max(0, AUTO_MANAGERS - len(heads))]
    return shape | {name: ((Role.STORAGE, Role.HEAD), shape[name][1]) for name in added}


def with_managers(seed: int, shape: Shape) -> Shape:
    """Seeds with the defaults have three automatic managers, and some others three chosen ones."""
    if has_defaults(seed):
        return with_default_managers(with_three_heads(shape))
    names = list(shape)
    if random.Random(f"{seed}:managers").random() > 0.3 or len(names) < 3:
        return shape
    first = [name for name in names if Role.MANAGER in shape[name][0]]
    chosen = {*first, *[name for name in names if name not in first][: 3 - len(first)]}
    return {
        name: (tuple(dict.fromkeys((*roles, Role.MANAGER))) if name in chosen else roles, disks)
        for name, (roles, disks) in shape.items()
    }


class SimCluster(DaemonCluster):
    """`shape` says which hosts there are, `racks` where. Their daemons start at once. Volumes with
    more than one copy get the `layout`. `changes`: how often the administrator of a random run asks
    for another layout or number of copies, and `with_parity`: whether mostly for raid5 or raid6.
    With `write_back`, that is the default of volumes, and programs flush each write.
    `transport` is the default of volumes too.
    With `encrypted`, all heads have the key, and all new volumes and shares use it.
    Unless `auto_managers` is given, the managers of three or more heads count as chosen.
    Unless `auto_copies` is set, the default number of copies is two."""

    layout = Layout.RAID1
    changes = 0.15
    with_parity = False
    encrypted = False
    write_back = False
    transport = Transport.NBD

    def __init__(
        self,
        seed: int,
        shape: Shape | None = None,
        plan: FaultPlan | None = None,
        *,
        policy: Policy = POLICY,
        restart_s: float | None = 1.0,
        reboot_s: float | None = None,
        disk_bytes: int = 128 * MIB,
        racks: dict[str, str] | None = None,
        copies_apart: FailureDomain = FailureDomain.HOST,
        encryption: Encryption = Encryption.TLS,
        hardware: Hardware = PLAIN_HARDWARE,
        tuning: Tuning = TUNING,
        auto_managers: bool | None = None,
        auto_copies: bool = False,
    ) -> None:
        shape = APART if shape is None else shape
        if auto_managers is None:
            auto_managers = len(manager_candidates(shape)) < AUTO_MANAGERS
        self.checker = Checker(self)
        super().__init__(
            World(seed, plan, restart_s=restart_s, reboot_s=reboot_s, hardware=hardware),
            shape,
            auto_managers=auto_managers,
            auto_copies=auto_copies,
            policy=policy,
            tuning=tuning,
            disk_bytes=disk_bytes,
            racks=racks,
            copies_apart=copies_apart,
            encryption=encryption,
        )

    async def join(self, name: str, *roles: Role, disks: int = 0, disk_bytes: int) -> None:
        """One host more, let in by a token, and its disks enrolled."""
        host = self.world.add_host(name, *roles, disks=disks, disk_bytes=disk_bytes)
        host.key_ids.update([id_of_key(KEY)] if self.encrypted and Role.HEAD in roles else [])
        made: requests.Token = await self.ask(requests.CreateToken(roles=roles))
        manager = self.members[self.manager].manager
        if manager is None:
            raise TypeError(f"{self.manager} is no manager")
        await manager.admit(
            peer_requests.Join(
                secret=made.token,
                node=host.node,
                roles=roles,
                addresses=host.addresses,
                port=PORT,
                rack="",
                csr_pem="",
                level=LEVEL,
            )
        )
        self.start(name)
        if Role.HEAD in roles:
            self.heads = (*self.heads, name)
        await self.until(f"{name} is online", 15, self._all_online)
        for media in host.media:
            await self._enrol(
                requests.EnrolDisk(node=host.node, path=f"/dev/disk/by-id/{media.serial}")
            )

    # --- the administrator ----------------------------------------------------------------------

    async def ask(self, request: Record, by: str = "") -> Any:
        """The answer of a live daemon, of `by` if that is given; tries until the manager answers.
        Errors are raised, but for its being away."""
        if self.encrypted and isinstance(request, requests.CreateVolume | requests.CreateShare):
            request = msgspec.structs.replace(request, encrypt=True)
        while True:
            answer = await self._ask_once(request, by)
            if answer is not None:
                return answer
            await asyncio.sleep(ASK_AGAIN_S)

    async def _ask_once(self, request: Record, by: str) -> Record | None:
        """None: nobody answered. What was asked may have been done."""
        names = [by] if by else sorted(self.world.daemons)
        if not by and needs_trust(NodeId(""), request):
            roles = {name: member.identity.roles for name, member in self.members.items()}
            names = [name for name in names if roles.get(name) != (Role.STORAGE,)]
        frozen = self.world.network.frozen
        live = [
            name
            for name in names
            if name in self.world.daemons and name in self.members and name not in frozen
        ]
        if not live:
            return None
        name = next((n for n in live if n == self.manager), live[0])
        task = self.world.daemons[name].door.spawn(self.members[name].forward(request))
        task.add_done_callback(_heard)  # also where who asked waits no longer
        await asyncio.wait((task,))
        if task.cancelled():
            return None
        error = task.exception()
        if isinstance(error, UnreachableError) and "unreachable" not in error.message:
            return None
        if error is not None and not isinstance(error, VastskyError):
            return None
        if error is not None:
            assert is_documented(request, error), f"{type(request)}: {error!r}"
        answer: Record = task.result()
        return answer

    async def insist(self, request: Record, within_s: float = 120.0) -> None:
        """As `do`, by somebody who does not know whether the manager did it before it died."""
        try:
            await self.do(request, within_s)
        except ExistsError:
            if not isinstance(request, requests.CreateVolume):
                raise
            name = request.name
            await self.until(f"{name} is created", within_s, lambda: self.available(name))
        except NotFoundError:
            if not isinstance(request, requests.DeleteVolume):
                raise

    async def start_job(self, request: Record) -> Job:
        answer = await self.ask(request)
        if not isinstance(answer, requests.JobStarted):
            raise TypeError(f"{request} is answered by {answer}")
        return answer.job

    async def job(self, job: Job) -> Job:
        """The job once it has ended."""
        while True:
            request = requests.ShowJob(job=JobId(job.id), wait_s=JOB_WAIT_S)
            shown: views.JobList = await self.ask(request)
            if shown.jobs[0].state is not JobState.RUNNING:
                return shown.jobs[0]

    async def do(self, request: Record, within_s: float = 120.0) -> Job:
        """The job that the request starts, ended well."""
        try:
            async with asyncio.timeout(within_s):
                ended = await self.job(await self.start_job(request))
        except TimeoutError as error:
            raise AssertionError(f"not within {within_s:g} s: {request}") from error
        if ended.state is not JobState.DONE:
            raise AssertionError(f"{request}: {ended.error_code}: {ended.message}")
        return ended

    async def volume(self, name: str) -> views.VolumeView:
        shown: views.VolumeList = await self.ask(requests.ListVolumes(volume=name))
        return shown.volumes[0]

    async def find(self, name: str) -> views.VolumeView | None:
        try:
            return await self.volume(name)
        except NotFoundError:
            return None

    async def status(self) -> views.ClusterStatus:
        answer: views.ClusterStatus = await self.ask(requests.ShowStatus())
        return answer

    async def events(self) -> tuple[str, ...]:
        answer: views.EventList = await self.ask(requests.ListEvents(limit=1000))
        return tuple(event.kind for event in answer.events)

    async def until(self, what: str, within_s: float, so: Callable[[], Any]) -> float:
        """Waits until `so()` (a value, or a coroutine's) is true; how long that took."""
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        said: object = None
        while loop.time() < began_s + within_s:
            said = so()
            if asyncio.iscoroutine(said):
                try:
                    async with asyncio.timeout(began_s + within_s - loop.time()):
                        said = await said
                except TimeoutError:
                    break
            if said:
                return loop.time() - began_s
            # Waits of hours are for large volumes, whose state is expensive to look at.
            await asyncio.sleep(max(0.1, (loop.time() - began_s - 600) / 50))
        state = self.state()
        jobs = [job for job in state.jobs.values() if job.state is JobState.RUNNING]
        detail = "\n".join(map(str, (*jobs, *state.volumes.values())))
        raise AssertionError(
            f"not within {within_s:g} s: {what}; last: {said}; at {loop.time():.1f} s:\n{detail}"
        )

    async def enrol_all(self) -> None:
        await self.until("all nodes are online", 15, self._all_online)
        changes = [
            requests.EnrolDisk(node=host.node, path=f"/dev/disk/by-id/{media.serial}")
            for host in self.world.hosts.values()
            for media in host.media
        ]
        await asyncio.gather(*(self._enrol(request) for request in changes))
        for head in self.heads if self.encrypted else ():
            await self.load_key(head)
        if self.write_back:
            await self.ask(requests.SetClusterCache(cache=CacheMode.WRITE_BACK))
        if self.transport is not Transport.NBD:
            await self.ask(requests.SetUnencryptedTransports(allowed=True))
            await self.ask(requests.SetClusterTransport(transport=self.transport))

    async def load_key(self, head: str, key: str = KEY) -> None:
        load = self.members[head].load_key(requests.LoadKey(key=key))
        await self.world.daemons[head].door.spawn(load)

    async def _enrol(self, request: requests.EnrolDisk) -> None:
        while True:
            with contextlib.suppress(NotFoundError, UnreachableError):  # not reported yet
                await self.do(request)
                return
            await asyncio.sleep(ASK_AGAIN_S)

    async def _all_online(self) -> bool:
        shown: views.NodeList = await self.ask(requests.ListNodes())
        return all(node.state == "online" for node in shown.nodes)

    async def create(self, name: str = "v", size_bytes: int = 40 * MIB, copies: int = 2) -> None:
        request = requests.CreateVolume(
            name=name, size_bytes=size_bytes, copies=copies, layout=self.layout
        )
        await self.do(request)

    async def attach(self, name: str = "v", head: str = "", *, force: bool = False) -> None:
        head = head or self.heads[0]
        await self.do(requests.AttachVolume(volume=name, head=NodeId(head), force=force))

    async def detach(self, name: str = "v") -> None:
        await self.do(requests.DetachVolume(volume=name))

    async def delete(self, name: str = "v") -> None:
        await self.do(requests.DeleteVolume(volume=name))

    async def redundant(self, name: str = "v") -> bool:
        view = await self.volume(name)
        return view.health == "redundant" and all(
            leg.state == "in-sync" for segment in view.segments for leg in segment.legs
        )

    # --- what is so, seen from above ------------------------------------------------------------

    def owner(self, name: str) -> str:
        """The head that the volume is, or is being, attached on; or empty."""
        for volume in self.state().volumes.values():
            if volume.name == name and (attachment := volume.user_attachment()) is not None:
                return attachment.head
        return ""

    def mended_on(self, name: str) -> str:
        """The head on which the volume is mended; or empty."""
        for volume in self.state().volumes.values():
            attachment = volume.attachment
            if volume.name == name and attachment is not None and attachment.mending:
                return attachment.head
        return ""

    def attached_on(self, name: str) -> str:
        """The head on which the volume is attached, by the manager's records; or empty."""
        for volume in self.state().volumes.values():
            attachment = volume.user_attachment()
            if volume.name == name and attachment is not None:
                attached = attachment.state is AttachmentState.ATTACHED
                return attachment.head if attached else ""
        return ""

    def state_of(self, name: str) -> Volume:
        return self.state().volume(name)

    def stacks(self, host: str) -> list[str]:
        """Names of what stands on the host's kernel that is no extent."""
        return [
            getattr(block, "dm_name", block.name)
            for block in self.world.hosts[host].kernel.blocks.values()
            if isinstance(block, FakeArray | NbdBlock)
            or (isinstance(block, DmBlock) and parse_extent_uuid(block.uuid) is None)
        ]

    def leftovers(self) -> list[str]:
        """What no volume should leave behind, on any host that has power."""
        left = []
        state = self.state()
        for host in self.world.hosts.values():
            for block in host.kernel.blocks.values():
                if isinstance(block, DmBlock | FakeArray | NbdBlock):
                    left.append(f"{host.name}: {getattr(block, 'dm_name', block.name)}")
            left += [f"{host.name}: export server for {head}" for head in host.servers]
            for media in host.media:
                on_it = extents_on(media, set(state.disks))
                left += [f"{host.name}: extent {e} on {media.serial}" for e in on_it]
        left += [f"manager: extent {extent}" for extent in state.extents]
        left += [f"manager: volume {volume.name}" for volume in state.volumes.values()]
        left += [
            f"manager: job {job.kind} {job.about}"
            for job in state.jobs.values()
            if job.state is JobState.RUNNING
        ]
        return left

    async def nothing_left(self, within_s: float = 60.0) -> None:
        try:
            await self.until("nothing is left over", within_s, lambda: not self.leftovers())
        except AssertionError as error:
            raise AssertionError(f"{error}\nleft over: {self.leftovers()}") from None
        # The manager answers by what it knows to be stored.
        await self.until("all of each disk is free", 10, self._all_free)

    async def _all_free(self) -> bool:
        disks: views.DiskList = await self.ask(requests.ListDisks())
        known = self.state().disks
        return all(
            disk.free_bytes == known[disk.id].area_end_bytes - known[disk.id].area_start_bytes
            for disk in disks.disks
            if disk.id in known
        )

    def spawn[T](self, coro: Coroutine[Any, Any, T]) -> "asyncio.Task[T]":
        return self.world.spawn(coro)

    def available(self, name: str) -> bool:
        return any(
            volume.name == name and volume.state is VolumeState.AVAILABLE
            for volume in self.state().volumes.values()
        )


def _with_base(device: DmBlock) -> list[DmBlock]:
    """Returns a volume's device, and its base if this is the head of a shared volume."""
    paths = (path for link in device.below() for path in link.below())
    return [device.base, *(p for p in paths if isinstance(p, DmBlock) and is_base(p.dm_name))]


def _heard(task: asyncio.Task[Any]) -> None:
    if not task.cancelled():
        task.exception()


def data_grain(extent: Extent, *, with_array: bool = True) -> int:
    """Where on its disk a leg has the volume's data."""
    before_bytes = GUARD_BYTES + (MD_DATA_OFFSET_BYTES if with_array else 0)
    return (extent.offset_bytes + before_bytes) // GRAIN_BYTES


def extents_on(media: FakeMedia, known: set[DiskId]) -> tuple[str, ...]:
    """The extents in the description of a disk that the manager knows."""
    found = choose(tuple(media.slots))
    if not isinstance(found, Current) or found.description.disk not in known:
        return ()
    return tuple(extent.id for extent in found.description.extents)


@dataclass
class Write:
    """One write of a program. `ended_s` stays infinite if the program stops waiting for it."""

    tag: int
    head: str
    volume: str
    began_s: float
    ended_s: float = math.inf
    acked: bool = False


@dataclass(frozen=True)
class Read:
    head: str
    volume: str
    number: int
    value: int
    began_s: float


@dataclass
class Grain:
    """`acked`: the last acknowledged tag. `maybe`: tags of later writes that were not."""

    acked: int = 0
    maybe: set[int] = field(default_factory=set)
    busy: bool = False
    writes: list[Write] = field(default_factory=list)
    last_read: Read | None = None

    def allowed(self) -> set[int]:
        return {self.acked, *self.maybe}


class Checker:
    """Programs on the heads that know what was acknowledged to them."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._tag = 0
        self.grains: dict[str, dict[int, Grain]] = {}
        self.acknowledged = 0
        self.tasks: list[asyncio.Task[None]] = []
        self.snapshots = Snapshots(cluster)
        self.pending: dict[int, Write] = {}
        # Called with the previous read of a grain, and the new one.
        self.on_reread: list[Callable[[Grain, Read, Read], None]] = []
        self.before_flush: Callable[[], Awaitable[None]] | None = None

    @property
    def last_tag(self) -> int:
        return self._tag

    def grain(self, volume: str, number: int) -> Grain:
        return self.grains.setdefault(volume, {}).setdefault(number, Grain())

    def forget(self, volume: str) -> None:
        self.grains.pop(volume, None)
        self.snapshots.forget(volume)

    async def write(self, head: str, volume: str, number: int) -> bool:
        """Whether it was acknowledged. Waits as long as the stack makes it wait."""
        grain = self.grain(volume, number)
        if grain.busy:
            return False
        self._tag += 1
        tag = self._tag
        grain.busy = True
        grain.maybe.add(tag)
        world = self._cluster.world
        write = self.pending[tag] = Write(tag, head, volume, world.now_s())
        grain.writes.append(write)
        is_sent = False
        try:
            await world.hosts[head].write(volume, number, tag)
            is_sent = True
            if self.before_flush is not None:
                await world.hosts[head].keep_open(volume, self.before_flush())
            if self._needs_flush(head, volume):
                await world.hosts[head].flush(volume)
        except NotFoundError:
            write.ended_s = world.now_s()
            if not is_sent:  # else the device was renamed or removed before the flush
                grain.maybe.discard(tag)
                grain.writes.remove(write)
            return False
        except (IoError, PowerLostError):
            write.ended_s = world.now_s()
            return False
        finally:
            grain.busy = False
            del self.pending[tag]
        write.ended_s, write.acked = world.now_s(), True
        world.log(f"{head} wrote {volume}[{number}] = {tag}")
        grain.acked = tag
        grain.maybe.clear()
        self.acknowledged += 1
        return True

    def _needs_flush(self, head: str, volume: str) -> bool:
        """A pool's map is written with each flush, and once a second. A head's own disks may have
        a write cache."""
        if self._cluster.world.hardware.cached_heads or self._cluster.write_back:
            return True
        dm_name, blocks = volume_dm_name(volume), self._cluster.world.hosts[head].kernel.blocks
        return any(
            isinstance(block, DmBlock)
            and block.dm_name == dm_name
            and any(isinstance(each.table, ThinTable) for each in _with_base(block))
            for block in blocks.values()
        )

    async def read(self, head: str, volume: str, number: int) -> bool:
        """Whether there was an answer. AssertionError if it is wrong."""
        grain = self.grain(volume, number)
        allowed, began_s = grain.allowed(), self._cluster.world.now_s()
        try:
            value = await self._cluster.world.hosts[head].read(volume, number)
        except (NotFoundError, IoError, PowerLostError):
            return False
        allowed |= grain.allowed()
        if value not in allowed:
            raise AssertionError(
                f"{head}: {volume}[{number}] reads {value}; right would be {sorted(allowed)},"
                f" acknowledged was {grain.acked}"
            )
        before, grain.last_read = grain.last_read, Read(head, volume, number, value, began_s)
        for observer in self.on_reread if before is not None else ():
            observer(grain, before, grain.last_read)
        return True

    async def read_all(self, head: str, volume: str) -> None:
        """Every grain ever written, twice: reads go to the legs in turn."""
        for number in sorted(self.grains.get(volume, {})):
            for _ in range(3):
                async with asyncio.timeout(60):
                    if not await self.read(head, volume, number):
                        raise AssertionError(f"{head}: {volume}[{number}] cannot be read")

    async def keep_writing(self, head: str, volume: str, grains: int, pause_s: float) -> None:
        """Until cancelled; one write after the other, and a read in between."""
        number = 0
        while True:
            await self.write(head, volume, number % grains)
            try:
                await self.read(head, volume, (number * 7) % grains)
            except AssertionError as error:
                self._cluster.world.failures.append(str(error))
                return
            number += 1
            await asyncio.sleep(pause_s)
