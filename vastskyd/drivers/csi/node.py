"""Implements CSI's Node service. Staging attaches the volume, so the manager's fencing keeps a file
system on one node. A share needs no staging: each target is an NFS mount."""

import asyncio
import os
from contextlib import suppress
from pathlib import Path

from vastskyd.drivers import claims
from vastskyd.drivers.csi import arguments, catalog, shares
from vastskyd.drivers.csi.arguments import BLOCK, NFS, Mode
from vastskyd.drivers.csi.catalog import UNFORMATTED_LABEL
from vastskyd.drivers.csi.devices import Devices
from vastskyd.drivers.csi.messages import Fields, Message
from vastskyd.model.api import requests, views
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NotFoundError,
    UnreachableError,
)

_BYTES, _INODES = 1, 2
_FORGOTTEN_S = 120.0
_STALE_HINT = "if another node has taken it over, delete the pods that use it on this node"
_FAILED = catalog.condition("failed", "active", _STALE_HINT)


class Node:
    """`marker` is a file that does not survive a reboot. Nor does the directory beside it, which
    has a link to the staging path of each volume."""

    def __init__(self, host: claims.Host, devices: Devices, marker: Path) -> None:
        self._host = host
        self._catalog = catalog.Catalog(host)
        self._devices = devices
        self._marker = marker
        self._staged = marker.with_suffix(".staged")
        self._idle_since_s: dict[str, float] = {}
        self._releasing = asyncio.Lock()

    async def release_after_boot(self) -> None:
        """Detaches the volumes that vastskyd has attached again. Their pods may have moved, and
        nothing would unstage them."""
        async with self._releasing:
            if not self._marker.exists():
                me = await self._host.name()
                volumes = await self._catalog.select(labels=(catalog.KIND_LABEL,), brief=True)
                here = [volume.name for volume in volumes if me in claims.holders_of(volume)]
                await claims.release(self._host, here, wait=False)
                self._marker.touch()

    async def info(self, _: Message) -> Fields:
        me = await self._host.name()
        segments = {catalog.CLUSTER_KEY: await self._catalog.cluster(), catalog.NODE_KEY: me}
        return {"node_id": me, "accessible_topology": {"segments": segments}}

    async def stage(self, request: Message) -> None:
        name, path = request.volume_id, _path(request.staging_target_path)
        access = arguments.access_of([request.volume_capability])
        try:
            volume = await self._catalog.volume(name)
        except UnreachableError:  # a restarted kubelet stages the volumes of running pods again
            if access.kind == NFS or (access.kind != BLOCK and await self._is_mounted(name, path)):
                return
            raise
        catalog.check_access(volume, access)
        if catalog.kind_of(volume) == NFS:
            return
        await self.release_after_boot()
        self._record(name, path)
        if not await self._is_mounted(name, path):
            beside = access.shared or _is_multi_node(volume, request.volume_capability)
            await claims.claim(self._host, name, beside=beside, takeover=claims.FOR_CONTAINERS)
            if access.kind == BLOCK:
                return
            kind = await self._format_if_new(name)
            await self._devices.mount(name, path, kind, request.volume_capability.mount.mount_flags)
        await self._devices.grow(name)  # a clone may be larger than its source

    def _record(self, name: str, staging: Path) -> None:
        self._idle_since_s.pop(name, None)
        self._staged.mkdir(exist_ok=True)
        (self._staged / name).unlink(missing_ok=True)
        (self._staged / name).symlink_to(staging)

    def staged(self) -> list[str]:
        return sorted(os.listdir(self._staged)) if self._staged.exists() else []

    def due_unstage(self, name: str) -> Fields | None:
        """Returns the request to unstage the volume if it has had no target for long. That is safe
        even if the caller comes back, since a publish stages it again."""
        link, now_s = self._staged / name, asyncio.get_running_loop().time()
        since_s = self._idle_since_s.pop(name, now_s)
        if not link.is_symlink() or self._targets(name, link.readlink()):
            return None
        if now_s - since_s < _FORGOTTEN_S:
            self._idle_since_s[name] = since_s
            return None
        return {"volume_id": name, "staging_target_path": str(link.readlink())}

    async def _is_mounted(self, name: str, path: Path) -> bool:
        """Also removes a fenced mount, which never recovers."""
        if self._devices.is_fenced(path):
            await self._devices.unmount(path)
        mount = self._devices.mount_at(path)
        if mount and mount not in self._devices.mounts_of(name):
            raise ExistsError(f"another device is mounted on {path}")
        return mount is not None

    def _targets(self, name: str, staging: Path) -> list[str]:
        # Mount propagation may repeat the staging mount below another directory. Nomad's targets
        # share only the last two components with it.
        end = (staging.parent.resolve() / staging.name).parts[-3:]
        points = (mount.point for mount in self._devices.mounts_of(name))
        return [point for point in points if Path(point).parts[-3:] != end]

    async def _format_if_new(self, name: str) -> str:
        # Read after the claim: until then, another node could have formatted it.
        volume = await self._catalog.volume(name)
        kind = catalog.kind_of(volume)
        if UNFORMATTED_LABEL in volume.labels:
            await self._devices.format(name, kind)
            formatted = requests.SetLabels(volume=volume.id, add=(), remove=(UNFORMATTED_LABEL,))
            await self._host.ask(formatted, requests.Done)
        return kind

    async def unstage(self, request: Message) -> None:
        await self._devices.unmount_everywhere(_path(request.staging_target_path))
        with suppress(NotFoundError):
            await claims.detach(self._host, (await self._catalog.volume(request.volume_id)).id)
        (self._staged / catalog.name_for(request.volume_id)).unlink(missing_ok=True)
        self._idle_since_s.pop(request.volume_id, None)

    async def publish(self, request: Message) -> None:
        name, capability = request.volume_id, request.volume_capability
        access = arguments.access_of([capability])
        staging, target = _path(request.staging_target_path), _path(request.target_path)
        if await self._is_share(name, access, staging):
            await self._publish_share(request, target)
            return
        arguments.check_sharing(access, access.kind)
        is_block = access.kind == BLOCK
        # kubelet does not stage again after fencing while any pod on this node wants the volume.
        # A new pod of a shared volume may replace one on a dead node, which staging fences.
        if is_block or not await self._is_mounted(name, staging):
            await self.stage(request)
        self._record(catalog.name_for(name), staging)  # the mount may predate these records
        if not await self._devices.is_readable(name):
            raise BusyError(f"volume {name} cannot be read on this node", hint=_STALE_HINT)
        staged = self._devices.mount_at(staging)
        mode = Mode(capability.access_mode.mode)
        readonly = request.readonly or "READER" in mode.name or bool(staged and staged.readonly)
        present = self._devices.mount_at(target) if await self._is_mounted(name, target) else None
        if present:
            if present.readonly != readonly:
                raise ExistsError(f"{target} is mounted with another access mode")
        elif mode is Mode.SINGLE_NODE_SINGLE_WRITER and (others := self._targets(name, staging)):
            raise BusyError(f"volume {name} allows one writer, and is published at {others[0]}")
        if limits := arguments.parse(request.volume_context, arguments.LIMITS):
            pod = request.volume_context.get(f"{arguments.KUBERNETES_PREFIX}pod.uid", "")
            self._devices.limit(name, pod, limits)
        if not present:
            await self._devices.bind(name, None if is_block else staging, target, readonly=readonly)

    async def _is_share(self, name: str, access: arguments.Access, staging: Path) -> bool:
        """Asks the manager only if the caller names no file system, and nothing is staged."""
        if access.kind or self._devices.mount_at(staging):
            return access.kind == NFS
        return catalog.kind_of(await self._catalog.volume(name)) == NFS

    async def _publish_share(self, request: Message, target: Path) -> None:
        name, capability = request.volume_id, request.volume_capability
        mode, flags = Mode(capability.access_mode.mode), capability.mount.mount_flags
        readonly = request.readonly or "READER" in mode.name or "ro" in ",".join(flags).split(",")
        if (present := self._devices.mount_at(target)) and present.readonly != readonly:
            raise ExistsError(f"{target} is mounted with another access mode")
        try:
            await self.stage(request)
            share = await shares.view(self._host, name)
        except UnreachableError:
            if self._share_at(target):  # kubelet has restarted
                return
            raise
        if present:
            if self._share_at(target) != share.nfs_source:
                raise ExistsError(f"another device is mounted on {target}")
            return
        if share.state == "stopped" or not share.nfs_source:
            hint = f"see `vastskyctl share show {name}`"
            raise BusyError(f"share {name} is not served over NFS", hint=hint)
        is_mounted = share.nfs_source in self._devices.share_mounts().values()
        if mode is Mode.SINGLE_NODE_SINGLE_WRITER and is_mounted:
            raise BusyError(f"volume {name} allows one writer, and is published on this node")
        flags = (*flags, "ro" if readonly else "rw")
        await self._devices.mount_share(share.nfs_source, target, flags)

    def _share_at(self, path: Path) -> str | None:
        mount = self._devices.mount_at(path)
        return self._devices.share_mounts().get(mount.point) if mount else None

    async def _mounted_share(self, request: Message) -> views.ShareView | None:
        if source := self._share_at(Path(request.volume_path)):
            share = await shares.view(self._host, request.volume_id)
            return share if share.nfs_source == source else None
        return None

    async def unpublish(self, request: Message) -> None:
        target = _path(request.target_path)
        await self._devices.unbind(target)
        if target.is_dir():
            target.rmdir()
        elif target.is_file() and not target.stat().st_size:
            target.unlink()

    async def stats(self, request: Message) -> Fields:
        if share := await self._mounted_share(request):  # statvfs would hang during a failover
            condition = catalog.condition(share.state, "serving", share.message)
            if not (total_bytes := share.used_bytes + share.free_bytes):  # its head has not said
                return condition
            space = {"total": total_bytes, "used": share.used_bytes, "available": share.free_bytes}
            return {"usage": [{"unit": _BYTES, **space}], **condition}
        if self._is_lost(Path(request.volume_path)):
            return _FAILED
        name, path = request.volume_id, self._mounted(request)
        local = await self._host.ask(requests.ShowLocal(), views.LocalView)
        volume = next((each for each in local.volumes if each.name == name), None)
        if volume is None or volume.state == "failed":
            return _FAILED
        usage = await asyncio.to_thread(self._usage, name, path)
        return {"usage": usage, **catalog.condition(volume.state, "active", volume.message)}

    def _is_lost(self, path: Path) -> bool:
        return self._devices.is_fenced(path) if self._devices.mount_at(path) else path.is_dir()

    def _usage(self, name: str, path: Path) -> list[Fields]:
        if path.is_block_device():
            return [{"unit": _BYTES, "total": self._devices.size_bytes(name)}]
        found = os.statvfs(path)
        space = [n * found.f_frsize for n in (found.f_blocks, found.f_bfree, found.f_bavail)]
        counts = {_BYTES: space, _INODES: [found.f_files, found.f_ffree, found.f_favail]}
        return [
            {"unit": unit, "total": total, "used": total - free, "available": available}
            for unit, (total, free, available) in counts.items()
        ]

    async def expand(self, request: Message) -> Fields:
        if share := await self._mounted_share(request):  # its head grows the file system
            return {"capacity_bytes": share.size_bytes}
        self._mounted(request)
        size_bytes = self._devices.size_bytes(request.volume_id)
        if size_bytes < request.capacity_range.required_bytes:
            raise ConflictError(f"the device of volume {request.volume_id} has not grown yet")
        await self._devices.grow(request.volume_id)
        return {"capacity_bytes": size_bytes}

    def _mounted(self, request: Message) -> Path:
        path = Path(request.volume_path)
        if self._devices.mount_at(path) not in self._devices.mounts_of(request.volume_id):
            raise NotFoundError(f"volume {request.volume_id} is not mounted on {path}")
        return path


def _is_multi_node(volume: views.VolumeView, capability: Message) -> bool:
    """kubelet sends only a claim's first access mode, whereas CreateVolume has seen all."""
    is_single = capability.access_mode.mode == Mode.SINGLE_NODE_SINGLE_WRITER
    is_ours = bool(catalog.label_of(volume, catalog.REQUEST_LABEL))
    return volume.shared and is_ours and catalog.kind_of(volume) == BLOCK and not is_single


def _path(text: str) -> Path:
    if not text.startswith("/") or "\0" in text:
        raise InvalidError(f"{text!r} is not an absolute path")
    return Path(text)
