"""Sample services and a host that serves them."""

import asyncio
from ipaddress import ip_interface

from msgspec.structs import replace

from vastskyd.model.cluster.serving import Mount, NfsNetwork, Serving, Share
from vastskyd.model.errors import DeviceError
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.services.directory import SettingsDirectory
from vastskyd.services.target import ServedVolumes
from vastskyd.services.units.systemd import UnitState
from vastskyd.services.units.unit_settings import UnitSettings

ID = "0123456789abcdef01234567"
BOTH = Share(nfs=(NfsNetwork(network="192.0.2.0/24"),), smb=True)
SERVING = Serving(initiators=(), user="", secret="", address="192.0.2.10/24", mount=Mount())
SHARE = ServedVolume(ID, "/dev/dm-3", replace(SERVING, share=BOTH), "docs", 1 << 30, "first")
SERVICE = replace(SHARE, serving=replace(SERVING, units=("db.service",)))
ON_HOST = replace(SERVICE, serving=replace(SERVICE.serving, host_network=True))
ISCSI = ServedVolume(ID, "/dev/dm-3", replace(SERVING, initiators=("iqn.x",), mount=None))
MARKERS = {"mount": "mounted", "address": "announced"}


def short(unit):
    return unit.removeprefix("vastsky-").removesuffix(".service").removesuffix(f"@{ID}")


def command(path, *, optional=False):
    """Returns an entry of a property such as ExecStart."""
    return path, [path], optional, 0, 0, 0, 0, 0, 0, 0


def properties(words):
    return dict(each.split("=") for each in words.split())


class Host:
    """systemd and the iSCSI target. Units maintain their markers as the steps do."""

    def __init__(self, root):
        self.root, self.directory = root, root / ID
        self.running, self.failing, self.stuck, self.targets = set(), set(), set(), {}
        self.link = "lo"
        self.unreloadable, self.log, self.addresses = set(), [], []

    def do(self, method, *arguments):
        """Each call is made by a new vastskyd."""
        self.log = []
        proc, sys = self.root / "proc", self.root / "sys"
        target = ServedVolumes(self, self, self.root, proc, sys, lambda: self.addresses)
        return asyncio.run(getattr(target, method)(*arguments))

    async def job(self, verb, units, extra_s=0.0):
        names = [short(each) for each in units]
        if verb == "start":
            names = [each for each in names if each not in self.running]
        if verb == "stop":
            names = [each for each in names if each in self.running]
        self.log += [f"{verb} {' '.join(names)}"] if names else []
        broken = self.unreloadable if verb == "reload" else self.failing
        for name in names:
            marker = self.directory / MARKERS.get(name, "other")
            if verb == "start" and name not in self.failing:
                self.running.add(name)
                marker.touch()
            if name == "address" and verb != "stop" and name not in broken:
                self._add_addresses()
            if verb == "stop":
                self.running.remove(name)
                if name not in self.stuck:
                    marker.unlink(missing_ok=True)
        if verb == "start" and self.failing.intersection(names):
            raise DeviceError("systemctl failed")
        can_fail = names != ["mount"] or (self.directory / "started").exists()  # by growing
        if verb == "reload" and can_fail and self.unreloadable.intersection(names):
            raise DeviceError("the reload failed")

    def _add_addresses(self):
        serving = SettingsDirectory(self.directory).applied().volume.serving
        self.addresses = []
        for each in self.directory.glob("added-*"):
            each.unlink()
        for address in map(ip_interface, serving.addresses):
            own = ip_interface(f"{address.network[1]}/{address.network.prefixlen}")
            self.addresses += [own, ip_interface(address.ip)]
            if str(address) == serving.address:
                (self.directory / "announced").write_text(self.link)
            else:
                row = f"{address} {address.network} {self.link} service {own.ip}"
                (self.directory / f"added-{address.ip}").write_text(row)

    async def states(self, units):
        return {
            unit: UnitState(True, pid=1)
            if short(unit) in self.running
            else UnitState(failure="has failed" if short(unit) in self.failing else "")
            for unit in units
        }

    async def peek(self, units):
        return await self.states(units)

    async def show(self, units, properties):
        return {each: {} for each in units}

    async def settings(self, units):
        return dict.fromkeys(units, UnitSettings({}))

    async def run(self, command):
        self.log.append(command[-1])
        if (step := command[-1].removesuffix("_stop")) in self.stuck:
            raise DeviceError("the link stays up" if step == "address" else "it is busy")
        (self.directory / MARKERS[step]).unlink()

    async def kill(self, units):
        self.log += [f"kill {short(each)}" for each in units]

    async def await_restarts(self, _units) -> None:
        pass

    async def reset_failed(self, units):
        pass

    async def served(self, known):
        return tuple(self.targets.values())

    async def is_intact(self, volume):
        return volume.volume in self.targets

    async def serve(self, volume):
        self.log.append("create target")
        self.targets[volume.volume] = volume

    async def update(self, volume):
        if "target" in self.failing:
            raise DeviceError("the target cannot be updated")
        self.targets[volume.volume] = volume

    async def remove_outdated(self, volume):
        pass

    async def lacks_unmap(self, volume):
        return not self.targets[volume.volume].discards

    async def disconnect(self, volume):
        self.log.append("abort sessions")
        if "sessions" in self.stuck:
            raise DeviceError("a connection cannot be aborted")

    async def stop(self, volume):
        self.log.append("remove target")
        if "target" in self.stuck:
            raise DeviceError("a session waits for its write")
        self.targets.pop(volume.volume, None)
