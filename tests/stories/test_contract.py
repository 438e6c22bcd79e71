"""The port VolumeTarget behaves alike in the simulation and with real systemd."""

import asyncio
from contextlib import contextmanager

import pytest
from msgspec.structs import replace

from tests.stories.site_fixtures import MOUNT, run_story
from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.model.units import MIB
from vastskyd.ports.volume_target import CommonFaultError, Follower, ServedVolume, ServiceStatus
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget

UNIT = "any-name@1.service"
SERVING = Serving(initiators=(), user="", secret="", mount=Mount(), units=(UNIT,))


class Fake:
    """The port of n1, a volume for it, and the faults of that head."""

    def __init__(self, site, view):
        self.site, self.kernel = site, site.world.hosts["n1"].kernel
        device = site.world.hosts["n1"]._volume("db").path
        self.volume = ServedVolume(view.id, device, SERVING, "db", 64 * MIB)
        self.ports = self.kernel, site.world.hosts["n1"].network, site.world.daemons["n1"].door

    def target(self):
        """Returns the port of a new vastskyd."""
        return FakeVolumeTarget(*self.ports)

    async def follower(self):
        """Returns a second volume, and the settings with which the first one's unit needs it."""
        await self.site.run("volume create wal 64M --attach n1")
        view, device = await self.site.volume("wal"), self.site.world.hosts["n1"]._volume("wal")
        wal = ServedVolume(view.id, device.path, replace(SERVING, units=()), "wal", 64 * MIB)
        return wal, replace(self.volume, followers=(Follower(wal.volume, 1, wal.mount_point),))

    def break_unit(self):
        self.kernel.broken_units.add(UNIT)

    def repair_unit(self):
        self.kernel.broken_units.remove(UNIT)

    def stop_unit(self):
        self.kernel.steps[self.volume.volume].running = False

    def damage(self):
        self.kernel.needs_fsck.add(self.volume.volume)

    @contextmanager
    def shell(self):
        programs = self.kernel.steps[self.volume.volume].programs
        programs.append("bash")
        yield
        programs.clear()


class Real(Fake):
    def __init__(self, site, view):
        super().__init__(site, view)
        site.n1.add_accounts(db=4001)
        self.repair_unit()
        self._on_device("mkfs.ext4 -q")

    def target(self):
        return self.site.real_target(*self.ports)

    async def follower(self):
        wal, main = await super().follower()
        self._on_device("mkfs.ext4 -q", wal)
        return wal, main

    def _on_device(self, command, volume=None):
        volume = volume or self.volume
        with self.site.images.mapped(self.site.n1, volume.volume, 64 * MIB) as device:
            self.site.n1.sh(f"{command} {device}")

    def break_unit(self):
        self.site.n1.install(UNIT, "[Service]\nExecStartPre=false\nExecStart=sleep infinity")

    def repair_unit(self):
        self.site.n1.install(UNIT, "[Service]\nExecStart=sleep infinity")

    def stop_unit(self):
        self.site.n1.sh(f"systemctl stop {UNIT}")

    def damage(self):
        self._on_device("printf 'clri <2>\\nssv state 2\\n' | debugfs -w -f -")

    def shell(self):
        return self.site.n1.shell_in(MOUNT)


def contract(check):
    @pytest.mark.parametrize("kind", [Fake, pytest.param(Real, marks=pytest.mark.long)])
    def test(tmp_path, kind):
        async def tell(site):
            await site.create()
            await asyncio.sleep(5)  # its head's own vastskyd has listed the served volumes
            head = kind(site, await site.volume("db"))
            await check(head, head.target(), head.volume)

        run_story(tmp_path, tell)

    return test


async def flags(target, volume):
    """Returns the names of the status fields that are set."""
    status = await target.status(volume.volume)
    names = ("mounted", "ready", "problem", "disconnected", "starting", "stopped", "idle")
    return {name for name in names if getattr(status, name)}


@contract
async def test_serving_and_stopping_can_be_repeated(head, target, volume):
    for _ in range(2):
        assert await target.serve(volume) == ""
        assert await flags(target, volume) == {"mounted", "ready"}
    assert await head.target().served() == (volume,)
    for _ in range(2):
        await target.stop(volume)
        assert (await target.served(), await target.status(volume.volume)) == ((), ServiceStatus())


@contract
async def test_a_failed_unit_is_named_and_started_again(head, target, volume):
    head.break_unit()
    with pytest.raises(DeviceError, match=f"{UNIT} has failed") as raised:
        await target.serve(volume)
    assert not isinstance(raised.value, CommonFaultError)
    assert await flags(target, volume) == {"mounted", "problem", "stopped"}
    head.repair_unit()
    await target.serve(volume)
    assert await flags(target, volume) == {"mounted", "ready"}


@contract
async def test_a_stopped_unit_is_no_failure(head, target, volume):
    await target.serve(volume)
    head.stop_unit()
    assert await flags(target, volume) == {"mounted", "stopped"}
    await target.serve(volume)
    assert await flags(target, volume) == {"mounted", "ready"}


@contract
async def test_a_damaged_file_system_is_a_fault_of_every_head(head, target, volume):
    head.damage()
    with pytest.raises(CommonFaultError, match="needs repair"):
        await target.serve(volume)
    assert await flags(target, volume) == {"problem"}
    await target.stop(volume)
    assert await target.served() == ()


@contract
async def test_a_busy_mount_stays_and_can_be_served_again(head, target, volume):
    await target.serve(volume)
    with head.shell():
        with pytest.raises(BusyError):
            await target.stop(volume)
        assert await flags(target, volume) == {"mounted", "stopped"}
        await target.serve(volume)
        assert await flags(target, volume) == {"mounted", "ready"}
    await target.stop(volume)


@contract
async def test_a_busy_mount_keeps_its_former_settings(head, target, volume):
    await target.serve(volume)
    owned = replace(volume, serving=replace(SERVING, mount=Mount(owner="db")))
    with head.shell():
        for changed in (replace(volume, name="other"), owned):
            with pytest.raises(BusyError):
                await target.serve(changed)
            assert await target.served() == (volume,)
            assert await flags(target, volume) == {"mounted", "ready"}
    await target.serve(owned)
    assert await target.served() == (owned,)


@contract
async def test_a_disconnected_volume_can_only_be_stopped_even_if_it_is_busy(head, target, volume):
    await target.serve(volume)
    with head.shell():
        await target.disconnect(volume.volume)
        assert await flags(target, volume) == {"disconnected"}
        assert await head.target().served() == (replace(volume, device=""),)
        with pytest.raises(DeviceError, match="fenced"):
            await head.target().serve(volume)
        await target.stop(volume)
    assert await target.served() == ()


@contract
async def test_units_run_only_while_a_follower_is_mounted(head, target, volume):
    wal, main = await head.follower()
    with pytest.raises(DeviceError):
        await target.serve(main)
    noexec = replace(wal.serving, mount=Mount(options=("noexec",)))
    for unmount in (target.stop, lambda wal: target.serve(replace(wal, serving=noexec))):
        await target.serve(wal)
        await target.serve(main)
        assert await flags(target, volume) == {"mounted", "ready"}
        await unmount(wal)
        assert await flags(target, volume) == {"mounted", "stopped"}


@contract
async def test_units_outlive_a_former_follower(head, target, volume):
    wal, main = await head.follower()
    for each in (wal, main, volume):
        await target.serve(each)
    await target.stop(wal)
    assert await flags(target, volume) == {"mounted", "ready"}


@contract
async def test_a_follower_disconnects_its_main_volume_even_if_it_is_not_served(
    head, target, volume
):
    wal, _ = await head.follower()
    await target.serve(replace(volume, followers=(Follower(wal.volume, 1),)))
    await head.target().disconnect(wal.volume)
    assert await flags(target, volume) == {"disconnected"}
