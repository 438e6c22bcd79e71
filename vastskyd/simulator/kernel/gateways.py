"""Simulates the gateways and indexes of object stores.

An index is a list of versions and their sets. It is not stored in its volume's blocks, so snapshots
and backups do not contain it.
"""

import asyncio
from dataclasses import dataclass, field

import msgspec

from vastskyd.model.cluster.objects.services import GatewayReport, LocatedVersion, ObjectService
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.ports.volume_target import CommonFaultError
from vastskyd.simulator.kernel.blocks import KernelState
from vastskyd.simulator.kernel.export_server import Network

INDEX_WAIT_S = 30.0
_RETRY_S = 0.5


@dataclass
class FakeIndex:
    """`versions` is ordered by bucket and key, newest first. `closed` sets accept no files."""

    versions: dict[tuple[str, str], list[LocatedVersion]] = field(default_factory=dict)
    closed: set[int] = field(default_factory=set)

    def files(self, set_id: int) -> list[LocatedVersion]:
        return [each for found in self.versions.values() for each in found if set_id in each.sets]


class FakeGateways:
    """The gateways of one host. They reach others only at the addresses in their settings."""

    def __init__(self, kernel: KernelState, network: Network) -> None:
        self._kernel = kernel
        self._network = network

    def index(self, service: ObjectService) -> FakeIndex:
        index: FakeIndex = self._network.indexes.setdefault(service.authority, FakeIndex())
        return index

    def _reaches(self, service: ObjectService, address: str, port: int) -> bool:
        host = self._network.host_at(address)
        if host is None or host.kernel.dead:
            return False
        there = host.kernel
        return (
            there is self._kernel or self._network.data_ok(self._kernel.host, there.host, 0)
        ) and any(
            each.objects is not None
            and (each.objects.authority, each.objects.port) == (service.authority, port)
            and there.steps[each.volume].running
            and not there.steps[each.volume].cut
            for each in there.served.values()
        )

    def has_index(self, service: ObjectService) -> bool:
        config = service.config
        if service.index_url or not service.set_id:
            return True
        return self._reaches(service, config.index_host, config.index_port)

    async def wait_for_index(self, service: ObjectService) -> None:
        for _ in range(int(INDEX_WAIT_S / _RETRY_S)):
            if self.has_index(service):
                return
            await asyncio.sleep(_RETRY_S)
        raise CommonFaultError("the gateway does not reach the index")

    def _targets(self, service: ObjectService, kept: tuple[int, ...] = ()) -> list[int]:
        """Returns the emptiest set that accepts files in each location that `kept` are not in."""
        index, routes = self.index(service), service.config.sets
        taken = {each.rack for each in routes if each.id in kept}
        found: dict[str, int] = {}
        for route in sorted(routes, key=lambda each: len(index.files(each.id))):
            is_open = route.weight and not route.draining and route.id not in index.closed
            if (
                is_open
                and route.rack not in taken
                and self._reaches(service, route.host, route.port)
            ):
                found.setdefault(route.rack, route.id)
        return list(found.values())

    def put(self, service: ObjectService, bucket: str, key: str, size_bytes: int) -> None:
        """Stores an object as a client would. Raises DeviceError for status 503."""
        sets = self._targets(service)[: service.locations]
        if len(sets) < service.locations or not self.has_index(service):
            raise DeviceError("the store is unavailable")
        versions = self.index(service).versions.setdefault((bucket, key), [])
        version = LocatedVersion(
            version_id=f"{len(versions):016x}",
            modified_ms=int(self._kernel.loop.time() * 1000),
            size_bytes=size_bytes,
            sets=tuple(sorted(sets)),
        )
        versions.insert(0, version)

    def locate(self, service: ObjectService, bucket: str, key: str) -> tuple[LocatedVersion, ...]:
        versions = self.index(service).versions
        if all(known != bucket for known, _ in versions):
            raise NotFoundError(f"there is no bucket {bucket}")
        return tuple(versions.get((bucket, key), ()))

    def report(self, service: ObjectService, size_bytes: int) -> GatewayReport:
        """Returns the gateway's report. A draining set moves one file each time."""
        index, own = self.index(service), service.set_id
        is_draining = any(each.id == own and each.draining for each in service.config.sets)
        problem = ""
        if not self.has_index(service):
            problem = "the gateway does not reach the index"
        elif not is_draining:
            index.closed.discard(own)
        elif not (problem := self._move_one(service)) and not index.files(own):
            index.closed.add(own)
        files = index.files(own)
        used = {n for found in index.versions.values() for each in found for n in each.sets}
        stored_bytes = sum(each.size_bytes for each in files)
        return GatewayReport(
            items=len(files),
            stored_bytes=stored_bytes,
            size_bytes=size_bytes,
            free_bytes=size_bytes - stored_bytes,
            lost_sets=()
            if own
            else tuple(sorted(used - {each.id for each in service.config.sets})),
            drained=is_draining and not (files or problem),
            drain_problem=problem if is_draining else "",
            set_writes=len(files),
            set_written_bytes=stored_bytes,
        )

    def _move_one(self, service: ObjectService) -> str:
        for versions in self.index(service).versions.values():
            for position, version in enumerate(versions):
                if service.set_id not in version.sets:
                    continue
                kept = tuple(each for each in version.sets if each != service.set_id)
                if not (targets := self._targets(service, kept)):
                    return "no other set accepts the files"
                sets = tuple(sorted((*kept, targets[0])))
                versions[position] = msgspec.structs.replace(version, sets=sets)
                return ""
        return ""
