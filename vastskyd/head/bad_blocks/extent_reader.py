"""Reads a leg or a kept leg straight from its disk, through its storage host's vastskyd."""

from contextlib import suppress

from vastskyd.model.errors import ConflictError, DeniedError, DeviceError, InvalidError
from vastskyd.model.protocol.peer_requests import (
    READ_TIMEOUT_S,
    ExtentData,
    ExtentRanges,
    ReadExtent,
    ReadLog,
    RewriteExtent,
    ScanExtent,
    StoredLog,
)
from vastskyd.model.ranges import difference
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import ExtentSource, VolumeSpec
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers

# The storage host may get its desired state, which has the grant, later than the head.
_GRANT_PAUSES_S = (0.2, 0.8, 2.0)


class ExtentReader:
    def __init__(self, peers: Peers, clock: Clock) -> None:
        self._peers = peers
        self._clock = clock

    async def read(
        self, volume: VolumeSpec, source: ExtentSource, start: int, end: int
    ) -> ExtentData:
        """Reads at most READ_MAX_BYTES, in bytes of the extent. Raises VastskyError if the host is
        unreachable or older, or if the disk is absent or unreadable as a whole."""
        request = ReadExtent(extent=source.extent, epoch=volume.epoch, start=start, end=end)
        request.check()
        found = await self._ask(source, request)
        if not (
            isinstance(found, ExtentData)
            and start < found.end <= end
            and all(start <= at <= found.end - len(content) for at, content in found.parts)
        ):
            raise _unrequested(source)
        return found

    async def scan(
        self, volume: VolumeSpec, source: ExtentSource, start: int, end: int
    ) -> ExtentRanges:
        """Returns the unreadable ranges of a first part."""
        request = ScanExtent(extent=source.extent, epoch=volume.epoch, start=start, end=end)
        return _checked_ranges(source, await self._ask(source, request), start, end)

    async def rewrite(
        self, volume: VolumeSpec, leg: ExtentSource, start: int, content: bytes
    ) -> ExtentRanges:
        """Overwrites the unreadable sectors of a first part, and returns them."""
        request = RewriteExtent(extent=leg.extent, epoch=volume.epoch, start=start, content=content)
        return _checked_ranges(leg, await self._ask(leg, request), start, start + len(content))

    async def read_log(self, volume: VolumeSpec, source: ExtentSource) -> StoredLog:
        found = await self._ask(source, ReadLog(extent=source.extent, epoch=volume.epoch))
        if not isinstance(found, StoredLog):
            raise _unrequested(source)
        return found

    async def _ask(self, source: ExtentSource, request: Record) -> Record:
        for pause_s in _GRANT_PAUSES_S:
            with suppress(DeniedError):
                return await self._send(source, request)
            await self._clock.sleep(pause_s)
        return await self._send(source, request)

    async def _send(self, source: ExtentSource, request: Record) -> Record:
        try:
            answer, _ = await self._peers.reach(
                source.node, source.addresses, source.port, request, READ_TIMEOUT_S
            )
        except InvalidError as error:
            raise ConflictError(
                f"{source.node} cannot read extents for a head: {error.message}",
                hint="upgrade vastskyd there",
            ) from error
        return answer


def _checked_ranges(source: ExtentSource, found: Record, start: int, end: int) -> ExtentRanges:
    if not (isinstance(found, ExtentRanges) and start < found.end <= end):
        raise _unrequested(source)
    return ExtentRanges(ranges=difference((start, found.end), found.ranges, ()), end=found.end)


def _unrequested(source: ExtentSource) -> DeviceError:
    return DeviceError(f"{source.node} has answered with data that was not requested")
