"""Dispatches CSI calls, and translates errors to gRPC status codes."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import grpc

from vastskyd import __version__
from vastskyd.drivers.csi.arguments import RangeError
from vastskyd.drivers.csi.catalog import DRIVER_NAME
from vastskyd.drivers.csi.controller import Controller
from vastskyd.drivers.csi.messages import PACKAGE, Fields, Message, message_class
from vastskyd.drivers.csi.node import Node
from vastskyd.model import errors

log = logging.getLogger(__name__)
Handler = Callable[[Message], Awaitable[Fields | None]]

_CALLS_MAX = 1024
_SWEEP_S = 30.0
_DETAILS_MAX = 600  # percent-encoded, it must fit gRPC's 8 KiB of metadata
# CONTROLLER_SERVICE, VOLUME_ACCESSIBILITY_CONSTRAINTS, and ONLINE expansion
_PLUGIN = [{"service": {"type": 1}}, {"service": {"type": 2}}, {"volume_expansion": {"type": 1}}]
# CREATE_DELETE_VOLUME, GET_CAPACITY, CREATE_DELETE_SNAPSHOT, LIST_SNAPSHOTS, CLONE_VOLUME,
# EXPAND_VOLUME, VOLUME_CONDITION, GET_VOLUME, SINGLE_NODE_MULTI_WRITER
_CONTROLLER = [{"rpc": {"type": number}} for number in (1, 4, 5, 6, 7, 9, 11, 12, 13)]
# STAGE_UNSTAGE_VOLUME, GET_VOLUME_STATS, EXPAND_VOLUME, VOLUME_CONDITION, SINGLE_NODE_MULTI_WRITER
_NODE = [{"rpc": {"type": number}} for number in (1, 2, 3, 4, 5)]
_CODES: dict[type[Exception], Any] = {
    errors.InvalidError: grpc.StatusCode.INVALID_ARGUMENT,
    RangeError: grpc.StatusCode.OUT_OF_RANGE,
    errors.NotFoundError: grpc.StatusCode.NOT_FOUND,
    errors.ExistsError: grpc.StatusCode.ALREADY_EXISTS,
    errors.NoSpaceError: grpc.StatusCode.RESOURCE_EXHAUSTED,
    errors.BusyError: grpc.StatusCode.FAILED_PRECONDITION,
    errors.ConflictError: grpc.StatusCode.ABORTED,
}


def status_of(method: str, error: Exception) -> Any:
    """Kubernetes takes most codes to mean that a call had no effect, and then does not undo it.
    An error that may follow an effect must therefore be ABORTED or UNAVAILABLE.

    external-resizer takes RESOURCE_EXHAUSTED for an expansion in progress, whose size cannot be
    corrected, and after FAILED_PRECONDITION it waits until no pod uses the volume.
    """
    is_expansion = method == "ControllerExpandVolume"
    if isinstance(error, errors.BusyError) and (is_expansion or method.startswith("Create")):
        return grpc.StatusCode.ABORTED
    if isinstance(error, errors.NoSpaceError) and is_expansion:
        return grpc.StatusCode.OUT_OF_RANGE
    return _CODES.get(type(error), grpc.StatusCode.UNAVAILABLE)


def service_of(method: str) -> str:
    if method.startswith(("GetPlugin", "Probe")):
        return f"{PACKAGE}.Identity"
    return f"{PACKAGE}.Node" if method.startswith("Node") else f"{PACKAGE}.Controller"


def _constant(**fields: object) -> Handler:
    return lambda _: asyncio.sleep(0, fields)


def _methods(controller: Controller, node: Node) -> dict[str, tuple[Handler, str]]:
    """Returns each method's handler and required fields. The first field names its subject."""
    return {
        "GetPluginInfo": (_constant(name=DRIVER_NAME, vendor_version=__version__), ""),
        "GetPluginCapabilities": (_constant(capabilities=_PLUGIN), ""),
        "Probe": (_constant(), ""),  # restarting the driver would not cure a cluster's fault
        "ControllerGetCapabilities": (_constant(capabilities=_CONTROLLER), ""),
        "CreateVolume": (controller.create_volume, "name volume_capabilities"),
        "DeleteVolume": (controller.delete_volume, "volume_id"),
        "ValidateVolumeCapabilities": (controller.validate, "volume_id volume_capabilities"),
        "ControllerGetVolume": (controller.get_volume, "volume_id"),
        "ControllerExpandVolume": (controller.expand, "volume_id capacity_range"),
        "GetCapacity": (controller.capacity, ""),
        "CreateSnapshot": (controller.create_snapshot, "name source_volume_id"),
        "DeleteSnapshot": (controller.delete_snapshot, "snapshot_id"),
        "ListSnapshots": (controller.list_snapshots, ""),
        "NodeGetCapabilities": (_constant(capabilities=_NODE), ""),
        "NodeGetInfo": (node.info, ""),
        "NodeStageVolume": (node.stage, "volume_id staging_target_path volume_capability"),
        "NodeUnstageVolume": (node.unstage, "volume_id staging_target_path"),
        "NodePublishVolume": (node.publish, "volume_id target_path staging_target_path"),
        "NodeUnpublishVolume": (node.unpublish, "volume_id target_path"),
        "NodeGetVolumeStats": (node.stats, "volume_id volume_path"),
        "NodeExpandVolume": (node.expand, "volume_id volume_path"),
    }


class Service:
    def __init__(self, controller: Controller, node: Node) -> None:
        self._node = node
        self._methods = _methods(controller, node)
        self._changes: dict[tuple[str, str], asyncio.Future[Fields | None]] = {}

    async def call(self, method: str, request: Message) -> Fields | None:
        """Runs one change per subject. It outlasts a cancelled call, so that a long mkfs completes
        and a later call cannot overtake it."""
        handler, required = self._methods[method]
        present = {field.name for field, _ in request.ListFields()}
        if missing := [name for name in required.split() if name not in present]:
            raise errors.InvalidError(f"the request lacks {', '.join(missing)}")
        if not required or "Get" in method or "Validate" in method:
            return await handler(request)
        subject = getattr(request, required.split()[0])
        if (key := (service_of(method), subject)) in self._changes:
            raise errors.ConflictError(f"another operation on {subject} is in progress")
        change = self._changes[key] = asyncio.ensure_future(handler(request))
        change.add_done_callback(partial(self._ended, method, key))
        return await asyncio.shield(change)

    def _ended(self, method: str, key: tuple[str, str], change: asyncio.Future[Any]) -> None:
        del self._changes[key]
        if not (change.cancelled() or change.exception()):
            log.info("%s %r succeeded", method, key[1])

    async def unstage_forgotten(self) -> None:
        """Runs until it is cancelled. kubelet omits the unstage if it restarts after the unpublish,
        and after most errors of a stage. No other node could get the volume then."""
        while True:
            for name in self._node.staged():
                try:
                    if fields := self._node.due_unstage(name):
                        request = message_class("NodeUnstageVolumeRequest")(**fields)
                        await self.call("NodeUnstageVolume", request)
                except (errors.VastskyError, OSError) as error:
                    log.warning("volume %s has no pod, but cannot be unstaged: %s", name, error)
                await asyncio.sleep(0)
            await asyncio.sleep(_SWEEP_S)

    async def _answer(self, method: str, request: Message, context: Any) -> Any:
        try:
            fields = await self.call(method, request) or {}
            return message_class(f"{method}Response")(**fields).SerializeToString()
        except Exception as error:
            text = "; ".join(filter(None, (str(error), getattr(error, "hint", ""))))[:_DETAILS_MAX]
            is_expected = isinstance(error, errors.VastskyError | OSError)
            log.warning("%s failed: %s", method, text, exc_info=not is_expected)
            await context.abort(status_of(method, error), text)
            raise

    def server(self) -> Any:
        server = grpc.aio.server(maximum_concurrent_rpcs=_CALLS_MAX)
        for method in self._methods:
            decode = message_class(f"{method}Request").FromString
            handler = grpc.unary_unary_rpc_method_handler(partial(self._answer, method), decode)
            generic = grpc.method_handlers_generic_handler(service_of(method), {method: handler})
            server.add_generic_rpc_handlers([generic])
        return server
