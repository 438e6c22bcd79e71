"""Sets up a volume through the ports, one call after the other, in the order in which hosts do."""

from dataclasses import dataclass, field

from vastskyd.model import device_names
from vastskyd.model.cluster.records import Encryption, Role
from vastskyd.model.device_names import LegName, PathName, VolumeDeviceName
from vastskyd.model.export_names import export_name
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.transport import Export, ExportServer
from vastskyd.simulator.world import DaemonPorts, World

HEAD = NodeId("head")
PORT = 10900
VOLUME = VolumeId("a" * 24)
UUID = device_names.array_uuid(VOLUME, 0)
SIZE = 16 * MIB
EXTENT = SIZE + 4 * MIB


def extent(number: int) -> ExtentId:
    return ExtentId(f"{number:016x}")


@dataclass
class Stack:
    """A volume with legs 1 to n. Leg i is on the storage host `store{i}`."""

    world: World
    copies: int = 2
    epoch: int = 1
    storage: dict[int, DaemonPorts] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.world.add_host("head", Role.HEAD, Role.MANAGER)
        for number in range(1, self.copies + 1):
            self.world.add_host(f"store{number}", Role.STORAGE, disks=1, disk_bytes=64 * MIB)
            self.storage[number] = self.world.ports(f"store{number}")
        self.head = self.world.ports("head")

    def leg(self, number: int) -> LegName:
        return LegName(VOLUME, 0, extent(number), self.epoch)

    def numbers(self) -> range:
        return range(1, self.copies + 1)

    async def export(self, number: int) -> None:
        host = self.storage[number] = self.world.ports(f"store{number}")
        disk = (await host.disks.list())[0]
        device = await host.kernel.dm.ensure_linear(
            device_names.extent_dm_name(extent(number)),
            device_names.extent_dm_uuid(extent(number)),
            (LinearTarget(disk.path, 4 * MIB, EXTENT),),
            public=False,
        )
        addresses = self.world.hosts["head"].addresses
        await host.exports.ensure_server(ExportServer(HEAD, PORT, addresses, Encryption.TLS))
        name = export_name(extent(number), f"key{self.epoch}")
        await host.exports.add(Export(HEAD, extent(number), self.epoch, name), device)

    async def connect(self, number: int) -> str:
        """Makes the leg's device over both networks."""
        store = self.world.hosts[f"store{number}"]
        paths = []
        for network in (0, 1):
            path = await self.head.kernel.initiator.connect(
                PathName(extent(number), self.epoch, network),
                Endpoint(network=network, address=store.addresses[network], port=PORT),
                export_name(extent(number), f"key{self.epoch}"),
                Encryption.TLS,
                store.node,
                self.head.addresses[network],
                timeout_s=3,  # no head ends its requests
            )
            paths.append(path)
        return await self.head.kernel.dm.ensure_leg(self.leg(number), tuple(paths), EXTENT)

    async def legs(self, *numbers: int) -> tuple[str, ...]:
        devices = []
        for number in numbers:
            await self.export(number)
            devices.append(await self.connect(number))
        return tuple(devices)

    async def volume(self, array: str) -> None:
        await self.head.kernel.dm.ensure_linear(
            device_names.volume_dm_name("data"),
            VolumeDeviceName(VOLUME, self.epoch).dm_uuid(),
            (LinearTarget(array, 0, SIZE),),
            public=True,
        )

    async def create(self) -> str:
        legs = await self.legs(*self.numbers())
        array = await self.head.kernel.md.create(UUID, "v", legs, self.copies, SIZE)
        await self.head.kernel.md.make_writable(array)
        await self.volume(array)
        return array

    async def assemble(self, *numbers: int) -> str:
        """Assembles the volume after the head's restart."""
        self.head = self.world.ports("head")
        return await self.head.kernel.md.assemble(UUID, "v", await self.legs(*numbers))

    async def write(self, grain: int, tag: int) -> None:
        await self.world.hosts["head"].write("data", grain, tag)

    async def read(self, grain: int) -> int:
        return await self.world.hosts["head"].read("data", grain)

    def on_medium(self, number: int, grain: int) -> int:
        """Returns what the leg's disk holds of the volume's grain."""
        return self.world.hosts[f"store{number}"].media[0].data.get(4 + 4 + grain, 0)
