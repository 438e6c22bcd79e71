"""An export server that starts or stops slowly is waited for, not restarted."""

from contextlib import suppress

from tests.contract.exports_world import qemu_world
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import NodeId
from vastskyd.transports.nbd.target import START_ATTEMPTS, QemuExports


class SlowSystemd:
    """A start job outlasts the first `timeouts` calls of systemctl. A stop cancels it."""

    def __init__(self, systemd, timeouts):
        self.systemd, self.timeouts = systemd, timeouts
        self.waited = self.cancelled = 0

    async def __call__(self, argv, timeout_s):
        if argv[1] == "stop" and self.waited:
            self.waited, self.cancelled = 0, self.cancelled + 1
        if argv[1] == "start" and self.waited < self.timeouts:
            self.waited += 1
            raise DeviceError(f"`systemctl start` did not finish within {timeout_s:g} s")
        await self.systemd(argv, timeout_s)


async def start(timeouts, attempts):
    """Returns whether the server is set up in the end, and how many starts were cancelled."""
    async with qemu_world() as world:
        systemd, run = SlowSystemd(world.systemd, timeouts), world.systemd.run_directory
        exports = QemuExports(run / "vastsky", run / "credentials", systemd)
        server = world.server(NodeId("head1"))
        for _ in range(attempts):
            with suppress(DeviceError):
                await exports.ensure_server(server)
        result = await exports.running() == (server,), systemd.cancelled
        await exports.stop_server(server.head)
        return result


async def test_start_that_exceeds_the_timeout_completes():
    assert await start(timeouts=2, attempts=3) == (True, 0)


async def test_start_that_hangs_is_cancelled_eventually():
    assert await start(timeouts=1000, attempts=START_ATTEMPTS + 1) == (False, 1)


async def test_a_listing_during_a_stop_does_not_make_the_exit_unexpected():
    async def run_after_listing(argv, timeout_s):
        await exports.exports()
        await world.systemd(argv, timeout_s)

    async with qemu_world() as world:
        run = world.systemd.run_directory
        exports = QemuExports(run / "vastsky", run / "credentials", run_after_listing)
        for head in ("head1", "head2"):
            await exports.ensure_server(world.server(NodeId(head)))
        await exports.stop_server(NodeId("head1"))
        await world.crash(NodeId("head2"))
        assert await exports.ended() == "head2"
