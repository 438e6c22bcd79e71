"""The commands of `sim`, which power hosts off and on, change their disks and cause I/O."""

import asyncio
import random
from collections.abc import Callable, Sequence
from typing import NamedTuple

from vastskyd.model.errors import ConflictError, InvalidError, NotFoundError
from vastskyd.simulator.kernel.disks import FAILING, FakeMedia
from vastskyd.simulator.kernel.host import FakeHost
from vastskyd.simulator.live.cluster import LiveCluster

MAX_DISKS_PER_HOST = 8
_LOAD_S = 300
_BURST_S = 0.25


def power_off(cluster: LiveCluster, name: str) -> str:
    if not _host(cluster, name).powered:
        return f"{name} is already off"
    cluster.world.power_cut(name)
    return f"{name} is off"


def power_on(cluster: LiveCluster, name: str) -> str:
    if _host(cluster, name).powered:
        return f"{name} is already on"
    cluster.power_on(name)
    return f"{name} is on"


def pull_disk(cluster: LiveCluster, name: str) -> str:
    host, media = _disk(cluster, name)
    if media.serial in cluster.pulled:
        return f"disk {media.serial} is already unplugged"
    cluster.pulled[media.serial] = (host, cluster.world.hosts[host].pull(media.serial))
    return f"disk {media.serial} is unplugged"


def plug_disk(cluster: LiveCluster, name: str) -> str:
    host, media = _disk(cluster, name)
    if cluster.pulled.pop(media.serial, None) is None:
        return f"disk {media.serial} is already plugged in"
    cluster.world.hosts[host].insert(media)
    return f"disk {media.serial} is plugged in"


def fail_disk(cluster: LiveCluster, name: str) -> str:
    _, media = _disk(cluster, name)
    media.smart = FAILING
    return (
        f"disk {media.serial} reports a SMART failure;"
        f" its host checks every {cluster.tuning.smart_interval_s:g} s"
    )


def add_disk(cluster: LiveCluster, name: str, found: str = "") -> str:
    """Inserts a new disk. `found` describes a foreign signature on it."""
    host = _host(cluster, name)
    count = sum(owner == name for owner, _ in _disks(cluster).values())
    if count >= MAX_DISKS_PER_HOST:
        raise ConflictError(f"{name} already has {count} disks", hint="choose another host")
    serial = f"{name}-{count}"
    # Skips udev's delay, so that the path can be enrolled at once.
    host.insert(FakeMedia(serial, cluster.disk_bytes, found=found), told=False)
    host.kernel.notify(disks=True)
    return f"added disk {serial}; to use it: vastskyctl disk enrol {name}:/dev/disk/by-id/{serial}"


def start_load(cluster: LiveCluster, volume: str) -> str:
    if not any(host.has_volume(volume) for host in cluster.world.hosts.values()):
        raise NotFoundError(f"no volume {volume!r} is attached", hint="attach it first")
    cluster.world.spawn(generate_load(cluster, volume, _LOAD_S))
    return f"reading and writing {volume} for {_LOAD_S} s; see `vastskyctl top`"


async def generate_load(cluster: LiveCluster, volume: str, for_s: float) -> None:
    """Reads and writes the volume wherever it is attached. Faults may fail or block requests."""
    for _ in range(int(for_s / _BURST_S)):
        await asyncio.sleep(_BURST_S)
        for host in [each for each in cluster.world.hosts.values() if each.has_volume(volume)]:
            reads = [host.read(volume, 0) for _ in range(random.randint(2, 6))]
            await asyncio.gather(*reads, host.write(volume, 0, 1), return_exceptions=True)


def list_hardware(cluster: LiveCluster) -> str:
    lines = ["HOST   POWER  DISKS"]
    for name, host in cluster.world.hosts.items():
        disks = ", ".join(
            serial
            + (" (unplugged)" if serial in cluster.pulled else "")
            + (" (failing)" if media.smart == FAILING else "")
            for serial, (owner, media) in _disks(cluster).items()
            if owner == name
        )
        lines.append(f"{name:6} {'on' if host.powered else 'off':6} {disks}")
    return "\n".join(lines)


class Command(NamedTuple):
    run: Callable[..., str]
    arguments: tuple[str, ...]
    help: str


COMMANDS = {
    "list": Command(list_hardware, (), "list the hosts and their disks"),
    "poweroff": Command(power_off, ("HOST",), "cut a host's power"),
    "poweron": Command(power_on, ("HOST",), "restore a host's power"),
    "pull": Command(pull_disk, ("DISK",), "unplug a disk, such as host2-0"),
    "plug": Command(plug_disk, ("DISK",), "plug a disk back in"),
    "fail": Command(fail_disk, ("DISK",), "make a disk report a SMART failure"),
    "add": Command(add_disk, ("HOST",), "add an empty disk to a host"),
    "load": Command(start_load, ("VOLUME",), "read and write a volume for five minutes"),
}


def usage(prefix: str = "sim ") -> str:
    return "\n".join(
        f"  {prefix}{' '.join((name, *command.arguments)):16}{command.help}"
        for name, command in COMMANDS.items()
    )


def execute(cluster: LiveCluster, words: Sequence[str], prefix: str = "sim ") -> str:
    """Runs a command and returns its output. `prefix` precedes the commands in the help text."""
    if not words or {"help", "-h", "--help"} & set(words):
        return usage(prefix)
    command = COMMANDS.get(words[0])
    if command is None:
        raise InvalidError(f"unknown command {words[0]!r}", hint=f"use {', '.join(COMMANDS)}")
    if len(words) - 1 != len(command.arguments):
        raise InvalidError(f"usage: {prefix}{' '.join((words[0], *command.arguments))}")
    before = cluster.local_host
    output = command.run(cluster, *words[1:])
    if cluster.local_host != before and cluster.world.hosts[cluster.local_host].powered:
        cluster.changed()
        output += f"; you are now connected to {cluster.local_host}"
    return output


def _host(cluster: LiveCluster, name: str) -> FakeHost:
    hosts = cluster.world.hosts
    if name not in hosts:
        raise NotFoundError(f"there is no host {name!r}", hint=f"the hosts are {', '.join(hosts)}")
    return hosts[name]


def _disks(cluster: LiveCluster) -> dict[str, tuple[str, FakeMedia]]:
    hosts = cluster.world.hosts.values()
    plugged = {media.serial: (host.name, media) for host in hosts for media in host.media}
    return dict(sorted((plugged | cluster.pulled).items()))


def _disk(cluster: LiveCluster, name: str) -> tuple[str, FakeMedia]:
    """Finds a disk by its serial number, or by its path under /dev/disk/by-id."""
    disks, serial = _disks(cluster), name.rpartition("/")[2]
    if serial not in disks:
        raise NotFoundError(f"there is no disk {name!r}", hint=f"the disks are {', '.join(disks)}")
    return disks[serial]
