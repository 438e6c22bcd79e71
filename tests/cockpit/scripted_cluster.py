"""A cluster whose replies the test sets, for example hostile text or ten thousand volumes."""

import asyncio
import contextlib
from collections.abc import Callable

import msgspec

from tests.dbus import fake_backups, fake_cluster
from vastskyd.dbus.variants import clean_text
from vastskyd.model.api import requests, views
from vastskyd.model.api.paging import page
from vastskyd.model.api.statistics import ShowStatistics, VolumeStatistics
from vastskyd.model.cluster.backups import UnreadableVolume
from vastskyd.model.cluster.events import Event, Severity
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.serving import ServiceKind, ServiceState
from vastskyd.model.errors import ConflictError, FailedError, NotFoundError, VastskyError
from vastskyd.model.ids import VolumeId
from vastskyd.model.record import Record
from vastskyd.model.units import GIB, MIB

REDUNDANT = msgspec.structs.replace(
    fake_cluster.VOLUMES[0], health="redundant", message="", scrubbed=None
)
MOUNTED = msgspec.structs.replace(
    fake_cluster.WITH_SNAPSHOTS,
    backups=(fake_backups.FAILING, fake_backups.NIGHTLY),
    service=views.ServiceView(
        kind=ServiceKind.MOUNT, state=ServiceState.FAILED, address="192.0.2.11/24", gateway="",
        mount_point="/srv/vastsky/db", owner="postgres", units=("db.service",), clients=0,
        problem="db.service has failed",
    ),
    id=VolumeId("v3"), name="db",
)  # fmt: skip


def many(count: int) -> tuple[views.VolumeView, ...]:
    """Returns volumes named v00000, v00001 and so on."""
    return tuple(
        msgspec.structs.replace(REDUNDANT, id=VolumeId(f"{number:024x}"), name=f"v{number:05}")
        for number in range(count)
    )


class ScriptedCluster:
    """Implements the D-Bus service's backend. `received` has the requests. A job that creates a
    volume runs until the test sets `ended`. `refusals` are errors by volume id or backup target."""

    def __init__(self) -> None:
        self.received: list[Record] = []
        (message,) = fake_cluster.STATUS.problems
        problem = views.Problem(kind="volume", severity=Severity.WARNING, message=message)
        self.status = msgspec.structs.replace(
            fake_cluster.STATUS, capacity_bytes=5 * GIB, worst_problems=(problem,)
        )
        self.nodes = fake_cluster.NODES
        self.disks = fake_cluster.DISKS
        self.volumes: tuple[views.VolumeView, ...] = (fake_cluster.WITH_SNAPSHOTS, REDUNDANT)
        self.jobs: tuple[Job, ...] = (fake_cluster.job(done_bytes=1, total_bytes=4),)
        self.events: tuple[Event, ...] = fake_cluster.EVENTS
        self.shares = (fake_cluster.SHARE,)
        self.stores = (fake_cluster.STORE,)
        self.targets = (fake_backups.NAS,)
        self.backups: tuple[views.VolumeBackup, ...] = (fake_backups.FIRST, fake_backups.SECOND)
        self.unreadable: tuple[UnreadableVolume, ...] = ()
        self.view = fake_cluster.VIEW
        self.ended: Job | None = None
        self.refusals: dict[str, VastskyError] = {}
        self.statistics = fake_cluster.STATISTICS
        self.fault: VastskyError | None = None

    async def forward(self, request: Record) -> Record:
        self.received.append(request)
        if self.fault is not None:
            raise self.fault
        match request:
            case requests.ListNodes(node=name):
                matching = tuple(each for each in self.nodes if _is_named(name, each.id))
                nodes, more = page(_found(matching, name), lambda each: each.id, request)
                return views.NodeList(nodes=nodes, next=more)
            case requests.ListDisks(disk=name, state=state):
                disks = (d for d in self.disks if state in ("", d.state))
                named = (d for d in disks if _is_named(name, d.id, f"{d.node}:{d.path}"))
                return views.DiskList(disks=_found(tuple(named), name))
            case requests.ListVolumes(volume=name):
                wanted = tuple(v for v in self.volumes if _is_named(name, v.id, v.name))
                volumes, more = page(_found(wanted, name), lambda each: each.name, request)
                return views.VolumeList(volumes=volumes, next=more)
            case requests.ListBackups(target=name):
                if name in self.refusals:
                    raise self.refusals[name]
                backups, more = page(self.backups, lambda each: each.id, request)
                unreadable = () if request.after else self.unreadable
                return views.VolumeBackupList(backups=backups, unreadable=unreadable, next=more)
            case requests.ListEvents(after=after, limit=limit):
                events = tuple(each for each in self.events if each.number > after)
                return views.EventList(events=events[-limit:])
            case requests.DetachVolume(volume=name):
                if name in self.refusals:
                    raise self.refusals[name]
                return requests.JobStarted(job=fake_cluster.job())
            case requests.CreateVolume():
                return requests.JobStarted(job=fake_cluster.job())
            case requests.ShowJob(wait_s=wait_s):
                return views.JobList(jobs=(await self._job(wait_s),))
            case requests.CancelJob(job=name, dry_run=dry_run):
                self.jobs = tuple(each for each in self.jobs if dry_run or each.id != name)
                return requests.Done()
            case requests.ShowRevision(wait_s=wait_s):
                await asyncio.sleep(wait_s)
                return requests.Revision(revision=1)
        others: dict[type[Record], Callable[[], Record]] = {
            requests.ShowStatus: lambda: self.status,
            requests.CountVolumes: lambda: views.VolumeCounts(
                all=len(self.volumes), unwell=0, attached=len(self.volumes), detached=0
            ),
            requests.ListShares: lambda: views.ShareList(shares=self.shares),
            requests.ListStores: lambda: views.StoreList(stores=self.stores),
            requests.ShowStoreStatistics: lambda: fake_cluster.STORE_STATISTICS,
            requests.LocateObject: lambda: fake_cluster.VERSIONS,
            requests.ListBackupTargets: lambda: views.BackupTargetList(targets=self.targets),
            ShowStatistics: self._next_sample,
            requests.ShowLoad: lambda: fake_cluster.LOAD,
            requests.ListJobs: lambda: views.JobList(jobs=self.jobs),
            requests.ExplainPlacement: lambda: fake_cluster.PLACEMENT,
        }
        if type(request) not in others:
            raise FailedError("a scripted cluster cannot be changed")  # a refusal disables buttons
        return others[type(request)]()

    def _next_sample(self) -> VolumeStatistics:
        """Advances the head's clock with the counters, so that rates do not depend on timing."""
        last = self.statistics
        self.statistics = msgspec.structs.replace(
            last, clock_s=last.clock_s + 2, reads=last.reads + 400, read_s=last.read_s + 0.6,
            read_bytes=last.read_bytes + 50 * MIB, writes=last.writes + 60,
            written_bytes=last.written_bytes + 3 * MIB, write_s=last.write_s + 0.72,
        )  # fmt: skip
        return self.statistics

    async def _job(self, wait_s: float) -> Job:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(wait_s):
                while self.ended is None:  # noqa: ASYNC110 - another thread sets it
                    await asyncio.sleep(0.1)
        return self.ended or fake_cluster.job()

    async def init(self, request: requests.InitCluster) -> views.Initialised:
        raise ConflictError("a scripted cluster cannot be changed")

    async def join(self, request: requests.JoinCluster) -> views.Initialised:
        raise ConflictError("a scripted cluster cannot be changed")

    async def list_changes(self, request: requests.ListChanges) -> views.ChangeList:
        raise ConflictError("a scripted cluster has no data")

    def local(self) -> views.LocalView:
        return self.view

    async def changed(self) -> None:
        await asyncio.Event().wait()


def _is_named(wanted: str, *names: str) -> bool:
    """Compares with the names as D-Bus delivered them to the page."""
    return not wanted or wanted in map(clean_text, names)


def _found[T](found: tuple[T, ...], name: str) -> tuple[T, ...]:
    if name and not found:
        raise NotFoundError(f"there is no {name}")
    return found[:1] if name else found
