"""Answers the manager's queries about the object store gateways of this head."""

from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.peer_requests import (
    FindVersions,
    FoundVersions,
    GatewayCounters,
    ReadGateway,
)
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import Clock
from vastskyd.ports.volume_target import VolumeTarget


async def query_gateway(
    desired: HeadDesiredState,
    request: ReadGateway | FindVersions,
    target: VolumeTarget,
    clock: Clock,
) -> GatewayCounters | FoundVersions:
    """Raises ConflictError if the volume has no gateway here."""
    if not any(each.id == request.volume and each.objects for each in desired.volumes):
        raise ConflictError("the gateway is not on this head")
    if isinstance(request, FindVersions):
        versions = await target.locate(request.volume, request.bucket, request.key)
        return FoundVersions(versions=versions)
    report = (await target.status(request.volume)).gateway
    if report is None:
        raise ConflictError("the gateway does not answer")
    return GatewayCounters(clock_s=clock.monotonic_s(), report=report)
