"""Implements CSI's Controller service. It keeps no state, so any node can repeat any call."""

import asyncio
import math
from contextlib import suppress

from vastskyd.drivers import claims
from vastskyd.drivers.csi import arguments, catalog, shares
from vastskyd.drivers.csi.arguments import BLOCK, LIMITS, NFS, OPTIONS, Access
from vastskyd.drivers.csi.catalog import CLUSTER_KEY, KIND_LABEL, NODE_KEY, UNFORMATTED_LABEL
from vastskyd.drivers.csi.messages import Fields, Message
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.layouts import LAYOUTS, write_back_obstacle
from vastskyd.model.cluster.pools import SNAPSHOTS_MAX
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, CacheMode, VolumeState
from vastskyd.model.cluster.serving import ServiceKind
from vastskyd.model.cluster.volume_settings import protection_error
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
)

_PAUSES_S = (0.1, 0.2, 0.4, 0.8, *[2.0] * 45)  # in all, less than the sidecars' timeout
_ABANDONED = "csi-abandoned"
_BLANK = "-blank"
"""Ends the name of a snapshot that was requested before its volume was formatted."""
_Creation = requests.CreateVolume | requests.CloneVolume


class Controller:
    def __init__(self, host: claims.Host) -> None:
        self._host = host
        self._catalog = catalog.Catalog(host)

    async def create_volume(self, request: Message) -> Fields:
        arguments.check_parameters(request.parameters)
        access = arguments.new_access(request.volume_capabilities, request.parameters)
        share = shares.NewShare(self._host, request) if access.kind == NFS else None
        name, wanted = catalog.name_for(request.name), request.capacity_range
        started = None
        # The lookup comes first, because a repeated call must succeed without its source.
        if await self._catalog.find(name) is None:
            with suppress(ExistsError):
                started = await self._start(await self._creation(request, access), share)
        volume = await self._created(name, started)
        size_bytes = volume.size_bytes
        fits = wanted.required_bytes <= size_bytes <= (wanted.limit_bytes or size_bytes)
        if not fits or _request_label(request, access) not in volume.labels:
            raise ExistsError(f"volume {name} exists with another size, source or parameters")
        if share:
            await share.serve(volume)
        fields = await self._volume_fields(volume)
        fields["volume_context"] = {k: v for k, v in request.parameters.items() if k in LIMITS}
        if request.HasField("volume_content_source"):
            fields["content_source"] = request.volume_content_source
        return {"volume": fields}

    async def _start(
        self, creation: _Creation, share: shares.NewShare | None
    ) -> requests.JobStarted:
        """The manager reports both impossible settings and temporary obstacles as conflicts, which
        Kubernetes would take for a creation in progress."""
        if share and isinstance(creation, requests.CreateVolume):
            return await share.create(creation)
        if share:
            await share.check_address()
        try:
            return await self._host.ask(creation, requests.JobStarted)
        except ConflictError:
            await self._check_settings(creation)
            raise

    async def _check_settings(self, creation: _Creation) -> None:
        """Raises InvalidError if the settings contradict each other, the defaults or the source."""
        if isinstance(creation, requests.CloneVolume):
            question = requests.ListVolumes(volume=creation.volume, brief=True)
            (source,) = (await self._host.ask(question, views.VolumeList)).volumes
            copies, transport = creation.copies or source.copies, source.transport
            keeps_layout = LAYOUTS[source.layout].mirrored or not creation.copies
            layout = source.layout if keeps_layout else DEFAULT_LAYOUT
        else:
            status = await self._host.ask(requests.ShowStatus(brief=True), views.ClusterStatus)
            copies, transport = creation.copies or status.default_copies, status.transport
            layout = creation.layout
            if creation.encrypt and not status.key_id:
                message = "parameter encrypt: the cluster has no key for new volumes"
                raise InvalidError(message, hint="run `vastskyctl cluster key create`")
        why = write_back_obstacle(layout, copies, transport)
        if why and creation.cache is CacheMode.WRITE_BACK:
            message = f"parameter cache: the volume cannot use write-back, because {why}"
            raise InvalidError(message, hint="use a storage class without that parameter")
        if creation.local_copy and LAYOUTS[layout].parity_legs:
            message = f"parameter local-copy: layout {layout} has no complete copies"
            raise InvalidError(message, hint="use a storage class without that parameter")

    async def _creation(self, request: Message, access: Access) -> _Creation:
        options: Fields = {"copies": 0} | arguments.parse(request.parameters, OPTIONS)
        options["name"] = catalog.name_for(request.name)
        options["near"] = await self._near(request.accessibility_requirements)
        options["shared"] = access.shared
        if request.HasField("volume_content_source"):
            return await self._cloning(request, access, options)
        kind = access.kind or "ext4"
        blank = kind not in (BLOCK, NFS)
        return requests.CreateVolume(
            size_bytes=arguments.size_in(request.capacity_range, arguments.MINIMUM_BYTES[kind]),
            labels=options.pop("labels", ()) + _labels(request, access, kind, blank=blank),
            for_guest=kind == BLOCK,
            **options,
        )

    async def _cloning(
        self, request: Message, access: Access, options: Fields
    ) -> requests.CloneVolume:
        content = request.volume_content_source
        if content.HasField("snapshot"):
            source, snapshot = await self._catalog.snapshot(content.snapshot.snapshot_id)
            size_bytes, unformatted = snapshot.size_bytes, snapshot.name.endswith(_BLANK)
            options["snapshot"] = snapshot.name
        else:
            source = await self._catalog.volume(content.volume.volume_id)
            size_bytes, unformatted = source.size_bytes, UNFORMATTED_LABEL in source.labels
        if catalog.kind_of(source) == NFS != access.kind:
            hint = "use a storage class with share-addresses"
            raise InvalidError("the copy of a share must be a share too", hint=hint)
        catalog.check_access(source, access._replace(shared=False))
        inherited = {"thin": source.thin, "encrypt": bool(source.key_id), "layout": source.layout}
        if options["copies"] == 1:  # always linear
            options.pop("layout", None)
        for key, value in inherited.items():
            if options.pop(key, value) != value:
                message = f"parameter {key}: a clone inherits {str(value).lower()} from its source"
                raise InvalidError(message, hint="use the source's storage class")
        return requests.CloneVolume(
            volume=source.id,
            size_bytes=arguments.size_in(request.capacity_range, size_bytes, 0),
            labels=options.pop("labels", ())
            + _labels(request, access, catalog.kind_of(source), blank=unformatted),
            **options,
        )

    async def _near(self, wanted: Message) -> str:
        preferred = [each for each in wanted.preferred if await self._includes(each)]
        if wanted.requisite and not any([await self._includes(each) for each in wanted.requisite]):
            raise NoSpaceError("none of the requested nodes belongs to this Vastsky cluster")
        return str(preferred[0].segments.get(NODE_KEY, "")) if preferred else ""

    async def _includes(self, topology: Message) -> bool:
        return topology.segments.get(CLUSTER_KEY) in (None, await self._catalog.cluster())

    async def _created(self, name: str, started: requests.JobStarted | None) -> views.VolumeView:
        for pause_s in _PAUSES_S:
            if (volume := await self._catalog.find(name)) is None:
                if started:
                    await claims.finish(self._host, started.job, math.inf)  # raises the reason
                message = f"another volume is named {name}, or its creation failed"
                raise ExistsError(message, hint="see `vastskyctl job list`")
            if volume.state is VolumeState.AVAILABLE and not volume.clone_pending:
                return volume
            await asyncio.sleep(pause_s)
        raise ConflictError(f"volume {name} is not ready yet", hint="see `vastskyctl job list`")

    async def _volume_fields(self, volume: views.VolumeView) -> Fields:
        return {
            "volume_id": volume.name,
            "capacity_bytes": volume.size_bytes,
            "accessible_topology": [{"segments": {CLUSTER_KEY: await self._catalog.cluster()}}],
        }

    async def delete_volume(self, request: Message) -> None:
        with suppress(NotFoundError):
            volume = await self._catalog.volume(request.volume_id)
            if volume.protected:  # before it loses its scheduled snapshots
                raise protection_error(volume.name, BusyError)
            is_share = volume.service and volume.service.kind is ServiceKind.SHARE
            if catalog.kind_of(volume) == NFS and is_share:
                await shares.stop(self._host, volume.name)
            elif volume.attachment is not None:
                await self._detach_if_abandoned(volume)
            for each in await self._catalog.select(volume=volume.id):
                await self._prepare_deletion(each)
            deletion = requests.DeleteVolume(volume=volume.name, when_unused=True)
            await self._host.ask(deletion, requests.JobStarted)

    async def _prepare_deletion(self, volume: views.VolumeView) -> None:
        """Deletes the scheduled snapshots, which would keep the volume for ever."""
        if volume.attachment is None and volume.snapshots:
            await self._record_handle(volume)
            for snapshot in (each for each in volume.snapshots if each.automatic):
                deletion = requests.DeleteSnapshot(volume=volume.id, snapshot=snapshot.name)
                with suppress(NotFoundError):
                    await self._host.ask(deletion, requests.Done)

    async def _record_handle(self, volume: views.VolumeView) -> None:
        if (label := f"{catalog.HANDLE_LABEL}={volume.name}") not in volume.labels:
            change = requests.SetLabels(volume=volume.id, add=(label,), remove=())
            with suppress(InvalidError):  # it has too many labels
                await self._host.ask(change, requests.Done)

    async def _detach_if_abandoned(self, volume: views.VolumeView) -> None:
        """A dead node never unstages its volume, and only an attach fences it. The label lets a
        repeated call tell that attachment from a staged one."""
        host, holders = self._host, claims.holders_of(volume)
        if "online" not in [(await claims.node_view(host, each)).state for each in holders]:
            label = requests.SetLabels(volume=volume.id, add=(_ABANDONED,), remove=())
            await host.ask(label, requests.Done)
            await claims.claim(host, volume.id, takeover=claims.FOR_CONTAINERS)
        elif _ABANDONED not in volume.labels:
            return
        detach = requests.DetachVolume(volume=volume.id)
        await claims.complete(host, detach, f"volume {volume.name} was not detached")

    async def validate(self, request: Message) -> Fields:
        volume = await self._catalog.volume(request.volume_id)
        try:
            arguments.check_parameters(request.parameters)
            catalog.check_access(volume, arguments.access_of(request.volume_capabilities))
        except InvalidError as error:
            return {"message": error.message}
        return {"confirmed": {"volume_capabilities": request.volume_capabilities}}

    async def get_volume(self, request: Message) -> Fields:
        volume = await self._catalog.volume(request.volume_id)
        status = catalog.volume_condition(volume)
        return {"volume": await self._volume_fields(volume), "status": status}

    async def expand(self, request: Message) -> Fields:
        volume = await self._catalog.volume(request.volume_id)
        size_bytes = arguments.size_in(request.capacity_range, volume.size_bytes, 0)
        growth = requests.GrowVolume(volume=volume.id, size_bytes=size_bytes)
        await claims.complete(self._host, growth, f"volume {volume.name} did not grow")
        is_on_node = catalog.kind_of(volume) not in (BLOCK, NFS)
        return {"capacity_bytes": size_bytes, "node_expansion_required": is_on_node}

    async def capacity(self, request: Message) -> Fields:
        arguments.check_parameters(request.parameters)
        if not await self._includes(request.accessible_topology):
            return {}
        table = {name: OPTIONS[name] for name in ("copies", "layout", "class")}
        options: Fields = {"copies": 0} | arguments.parse(request.parameters, table)
        question = requests.ExplainPlacement(size_bytes=arguments.MINIMUM_BYTES[BLOCK], **options)
        largest = (await self._host.ask(question, views.Placement)).largest_bytes
        return {"available_capacity": largest, "maximum_volume_size": {"value": largest}}

    async def create_snapshot(self, request: Message) -> Fields:
        arguments.check_parameters(request.parameters, {})
        handle = await self._start_snapshot(request)
        for pause_s in _PAUSES_S:
            volume, snapshot = await self._catalog.snapshot(handle)
            if not snapshot.pending:  # an earlier answer would let the application resume writing
                return {"snapshot": _snapshot_fields(volume, snapshot)}
            await asyncio.sleep(pause_s)
        raise ConflictError("the snapshot is still pending", hint="see `vastskyctl job list`")

    async def _start_snapshot(self, request: Message) -> str:
        base = f"csi-{catalog.digest(request.name)}"
        for name in (base, base + _BLANK):
            for volume in await self._catalog.select(snapshot=name, brief=True):
                if volume.name != request.source_volume_id and not volume.deleting:
                    raise ExistsError(f"snapshot {request.name} exists for volume {volume.name}")
                return f"{volume.id}@{name}"
        volume = await self._catalog.volume(request.source_volume_id)
        await self._record_handle(volume)  # a compaction also leaves snapshots behind
        name = base + _BLANK if UNFORMATTED_LABEL in volume.labels else base
        creation = requests.CreateSnapshot(volume=volume.id, name=name)
        try:
            with suppress(ExistsError):
                await self._host.ask(creation, requests.JobStarted)
        except ConflictError as error:
            found = await self._catalog.select(volume=volume.id)
            if any(len(each.snapshots) >= SNAPSHOTS_MAX for each in found):
                raise NoSpaceError(error.message, hint=error.hint) from error
            raise
        return f"{volume.id}@{name}"

    async def delete_snapshot(self, request: Message) -> None:
        with suppress(NotFoundError):
            volume, snapshot = await self._catalog.snapshot(request.snapshot_id)
            deletion = requests.DeleteSnapshot(volume=volume.id, snapshot=snapshot.name)
            await self._host.ask(deletion, requests.Done)

    async def list_snapshots(self, request: Message) -> Fields:
        if request.max_entries < 0:
            raise InvalidError("max_entries cannot be negative")
        if request.starting_token and "@" not in request.starting_token:
            raise ConflictError("starting_token is not from an earlier answer")
        source = request.source_volume_id
        if (owner := source or request.snapshot_id.partition("@")[0]) or not request.max_entries:
            volumes = await self._catalog.select(volume=owner)
        else:
            volumes = await self._catalog.owners(request.starting_token, request.max_entries + 1)
        if source:
            label = f"{catalog.HANDLE_LABEL}={catalog.name_for(source)}"
            volumes += await self._catalog.select(labels=(label,))
        found = {
            handle: {"snapshot": _snapshot_fields(volume, snapshot)}
            for volume in volumes
            if source in ("", catalog.handle_of(volume))
            for snapshot in volume.snapshots
            if request.snapshot_id in ("", handle := f"{volume.id}@{snapshot.name}")
        }
        handles = sorted(each for each in found if each >= request.starting_token)
        count = request.max_entries or len(handles)
        entries = [found[each] for each in handles[:count]]
        return {"entries": entries, "next_token": min(handles[count:], default="")}


def _request_label(request: Message, access: Access) -> str:
    """Returns the label by which a repeated CreateVolume is told from a conflicting one. A
    share's range may be enlarged between the calls."""
    source = request.volume_content_source
    parameters = sorted(item for item in request.parameters.items() if item[0] in OPTIONS)
    wanted = (*access, source.snapshot.snapshot_id, source.volume.volume_id, parameters)
    return f"{catalog.REQUEST_LABEL}={catalog.digest(repr(wanted))[:12]}"


def _labels(request: Message, access: Access, kind: str, *, blank: bool) -> tuple[str, ...]:
    labels = [f"{KIND_LABEL}={kind}", _request_label(request, access)]
    for label, key in (("namespace", "pvc/namespace"), ("claim", "pvc/name")):
        if value := request.parameters.get(arguments.KUBERNETES_PREFIX + key):
            labels.append(f"{label}={value}")
    if kind == NFS and request.HasField("volume_content_source"):
        labels.append(shares.UNSERVED_LABEL)
    return (*labels, UNFORMATTED_LABEL) if blank else tuple(labels)


def _snapshot_fields(volume: views.VolumeView, snapshot: views.SnapshotView) -> Fields:
    return {
        "snapshot_id": f"{volume.id}@{snapshot.name}",
        "source_volume_id": catalog.handle_of(volume),
        "size_bytes": snapshot.size_bytes,
        "creation_time": {"seconds": int(snapshot.made_s)},
        "ready_to_use": not snapshot.pending,
    }
