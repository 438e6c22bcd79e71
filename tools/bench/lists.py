"""Measures lists and other requests through the real manager, D-Bus service, bus and clients.

Hosts exist only as reports. All times are CPU times.
"""

import asyncio
import os
import resource
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from xmlrpc.client import dumps, loads

from msgspec.structs import replace

from tools.bench import scale
from vastskyd import __version__
from vastskyd.dbus.server import serve
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.pools import Pool, Snapshot
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import Mount, NfsNetwork, Serving, Share
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ANY_HEAD
from vastskyd.model.move_history import Home, LastMove, MoveHistory
from vastskyd.model.record import Record
from vastskyd.simulator.live.bus import private_bus
from vastskyd.store.sqlite import SqliteStore
from vastskyd.xmlrpc.methods import answer_call

# On a busy machine, completion would reach its time limit, and appear to be faster.
_COMPLETE = (
    "_VASTSKYCTL_COMPLETE=bash_complete COMP_CWORD=3 COMP_WORDS='vastskyctl {} ' python -c"
    " 'from vastskyd.cli import completion, start; completion.LIMIT_S = 60; start.main()'"
)
_CALL = (
    "busctl -q --address=$DBUS_SYSTEM_BUS_ADDRESS call org.vastsky.Vastsky1 /org/vastsky/Vastsky1"
)
_MANAGER = f"{_CALL} org.vastsky.Vastsky1.Manager"
COMMANDS = {
    "the Proxmox plugin's list": "python -m vastskyd.drivers.proxmox list --label=proxmox=s",
    "completion of volumes": _COMPLETE.format("volume show"),
    "completion of snapshots": _COMPLETE.format("snapshot delete"),
    "volume list": "vastskyctl volume list",
    "volume list --json": "vastskyctl volume list --json",
    "snapshot list": "vastskyctl snapshot list",
    "ListVolumes, limit 500": f"{_MANAGER} ListVolumes 'a{{sv}}' 1 limit x 500",
    "GetLoad": f"{_MANAGER} GetLoad 'a{{sv}}' 0",
    "Local": f"{_MANAGER} Local 'a{{sv}}' 0",
    "GetManagedObjects": f"{_CALL} org.freedesktop.DBus.ObjectManager GetManagedObjects",
}
_IQN = "iqn.2027-01.org.example:client"
# In `served_cluster`, v0 is detached, v1 and v3 have units, v5 is a share, and v7 an iSCSI export.
SERVICE_COMMANDS = (
    "status",
    "cluster config",
    "volume list --served",
    "share list",
    "node maintain n1 --dry-run",
    "volume delete v0 --dry-run",
    "volume serve v3 --stop --dry-run",
    "volume move --home --dry-run",
    "volume move --home v1 --dry-run",
    "volume serve v3 --pause --no-wait",
    "volume serve v3 --resume --no-wait",
    "volume set v3 --failback",
    "volume serve v3 --mount --address 172.31.0.1/12 --address 172.31.0.2/12 --no-wait",
    f"share create export 64M --follow v5 --nfs {scale.NETWORK} --no-wait",
    f"share set v5 --unit {scale.SPARE_UNIT} --no-wait",
    "volume create lun 64M --follow v7 --lun 3 --no-wait",
    "volume set lun --serial 9f2c41d7 --dry-run",
    f"volume serve v7 --target {_IQN}.disks --no-wait",
    "volume serve v7",
)
CONSOLE_PAGES = {
    "Services": (
        requests.ListVolumes(served=True, brief=True, limit=500),
        requests.CountVolumes(),
    ),
}
_NODE = scale.node_id(2)
REQUESTS = (
    requests.ShowStatus(),
    requests.CountVolumes(),
    requests.ListVolumes(limit=500, brief=True, sort=requests.VolumeOrder.HEALTH),
    requests.ListNodes(),
    requests.ListDisks(),
    requests.ListJobs(),
    requests.ListEvents(),
    requests.ListShares(),
    requests.ListStores(),
    requests.ListBackupTargets(),
    requests.PlanRebalance(),
    requests.ExplainPlacement(size_bytes=scale.LENGTH_BYTES),
    requests.CreateVolume(name="new", size_bytes=scale.LENGTH_BYTES, dry_run=True),
    requests.MaintainNode(node=_NODE, dry_run=True),
    requests.MaintainNode(node=_NODE, empty=True, dry_run=True),
    requests.RemoveNode(node=_NODE, dry_run=True),
    requests.FailNode(node=_NODE, dry_run=True),
    requests.ReplaceNode(node=_NODE, dry_run=True),
    requests.Rebalance(dry_run=True),
    requests.FailDisk(disk=scale.disk_id(2, 0), dry_run=True),
    requests.RetireDisk(disk=scale.disk_id(2, 0), dry_run=True),
    requests.StopCluster(dry_run=True),
)


class Backend:
    """The leader's daemon. Its D-Bus objects are those of a head with all volumes."""

    def __init__(self, bench: scale.Bench) -> None:
        self.forward = bench.ask
        volumes = tuple(
            views.LocalVolume(id=each.id, name=each.name, device="", state="active", message="")
            for each in bench.manager.records.volumes.values()
        )
        self._view = views.LocalView(
            version=__version__, node="n0", cluster_name="large", roles=(), connected=True,
            volumes=volumes,
        )  # fmt: skip

    def local(self) -> views.LocalView:
        return self._view

    async def changed(self) -> None:
        await asyncio.Event().wait()


async def cluster(store: SqliteStore, volumes: int, snapshots: int, nodes: int) -> scale.Bench:
    made = scale.records(volumes, nodes)
    fields = {"size_bytes": scale.LENGTH_BYTES, "made_s": scale.NOW_S, "automatic": True}
    taken = tuple(Snapshot(device=n + 1, name=f"daily-{n:09}", **fields) for n in range(snapshots))
    pool = Pool(device=0, last=snapshots, mapped=True, snapshots=taken)
    for number, volume in enumerate(list(made.volumes.values())):
        standby = (_NODE, scale.node_id(1)) if number % 4 < 2 else (ANY_HEAD,)
        made.put(replace(volume, pool=pool, labels=("proxmox=s",), standby=standby))
    store.commit(made.puts(), made.deletes())
    bench = scale.Bench(nodes, store)
    await bench.connect()
    return bench


def _serving(volume: Volume, number: int) -> Serving:
    """Returns in turn two services with a unit, a share, an iSCSI export and a bare mount."""
    address = f"{scale.NETWORK[number + 1]}/{scale.NETWORK.prefixlen}"
    mount = Serving(initiators=(), user="", secret="", mount=Mount(created=True))
    service = replace(mount, address=address, units=(f"app@{volume.name}.service",))
    nfs = (NfsNetwork(network=str(scale.NETWORK)),)
    files = Share(nfs=nfs, path=f"/{volume.name}", fsid=volume.id)
    share = replace(mount, address=address, share=files)
    export = Serving(initiators=(_IQN,), user=volume.name, secret="0" * 16, address=address)
    return (service, service, share, export, mount)[number % 5]


async def served_cluster(
    store: SqliteStore, volumes: int, nodes: int, away_every: int = 10
) -> scale.Bench:
    """Serves every second volume, with one standby head. Some are away from their home."""
    made = scale.records(volumes, nodes)
    attached = [(each, on) for each in made.volumes.values() if (on := each.attachment)]
    for number, (volume, on) in enumerate(attached):
        other = scale.node_id((int(on.head[1:]) + 1) % nodes)
        history = on.history
        if number % away_every == 0:
            move = LastMove(source=other, epoch=1, cause=f"{other} failed", time_s=scale.NOW_S)
            history = MoveHistory(home=Home(head=other, was_listed=True), last_move=move)
        made.put(
            replace(
                volume, serving=_serving(volume, number), standby=(on.head, other),
                attachment=replace(on, history=history),
            )
        )  # fmt: skip
    store.commit(made.puts(), made.deletes())
    bench = scale.Bench(nodes, store)
    await bench.connect()
    return bench


def _clients_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


async def show(what: str, act: Callable[[], Awaitable[str | None]]) -> None:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, scale.MeasuredLoop)
    await asyncio.sleep(0)
    loop.longest_s, own_s, clients_s = 0.0, time.process_time() - loop.own_s(), _clients_s()
    note = await act()
    await asyncio.sleep(0)
    daemon_s = time.process_time() - loop.own_s() - own_s
    times_s = (_clients_s() - clients_s, daemon_s, loop.longest_s)
    print(*(f"{each * 1000:7.0f} ms" for each in times_s), f" {what}{note or ''}", flush=True)


async def _shell(command: str, bus: str) -> str:
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    variables = os.environ | {"DBUS_SYSTEM_BUS_ADDRESS": bus, "PATH": path}
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_shell(command, stdout=pipe, env=variables)
    lines = (await process.communicate())[0].strip().splitlines()
    if process.returncode:
        raise RuntimeError(f"{command} failed with status {process.returncode}")
    return f" ({len(lines)} lines)"


async def _ask(bench: scale.Bench, request: Record) -> str:
    with suppress(VastskyError):
        await bench.ask(request)
        return ""
    return " (refused)"


async def _xmlrpc(bench: scale.Bench, method: str) -> None:
    answer = await answer_call(bench.ask, "bench", dumps(({"ver": 5},), method).encode())
    if b"<fault>" in answer:
        loads(answer)  # raises it


def _requests(bench: scale.Bench) -> Iterator[tuple[str, Callable[[], Awaitable[str | None]]]]:
    for request in REQUESTS:
        name = type(request).__name__ + ", evacuating" * getattr(request, "empty", False)
        yield name, partial(_ask, bench, request)
    yield "XML-RPC: listLogicalVolumes", partial(_xmlrpc, bench, "listLogicalVolumes")


async def measure(store: SqliteStore, bus: str, *size: int) -> None:
    bench = await cluster(store, *size)
    server = await serve(Backend(bench), bus)
    for what, command in COMMANDS.items():
        await show(what, partial(_shell, command, bus))
    await server.close()
    for what, act in _requests(bench):
        await show(what, act)
    bench.manager.session_changed(_NODE, up=False)
    await bench.reconcile()
    for what, act in _requests(bench):
        await show(f"with a node down: {what}", act)


async def measure_services(store: SqliteStore, bus: str, volumes: int, nodes: int) -> None:
    """A command's time includes the reconcile passes until the hosts have applied it."""
    bench = await served_cluster(store, volumes, nodes)
    loop = asyncio.get_running_loop()
    assert isinstance(loop, scale.MeasuredLoop)
    loop.own_s = lambda: bench.hosts.own_s

    async def command(words: str) -> str:
        note = await _shell(f"vastskyctl {words}", bus)
        await bench.settle()
        return note

    async def page(queries: tuple[Record, ...]) -> None:
        for each in queries:
            await bench.ask(each)

    server = await serve(Backend(bench), bus)
    await show("an idle pass", bench.settle)
    for title, queries in CONSOLE_PAGES.items():
        await show(f"the queries of the page {title}", partial(page, queries))
    for words in SERVICE_COMMANDS:
        await show(words, partial(command, words))
    await server.close()


def run(volumes: int = 2000, snapshots: int = 10, nodes: int = 5) -> None:
    print(f"{volumes} volumes with {snapshots} snapshots each, {nodes} nodes")
    _run(measure, volumes, snapshots, nodes)


def run_services(volumes: int, nodes: int) -> None:
    print(f"{volumes} volumes, half of them served, {nodes} nodes")
    _run(measure_services, volumes, nodes)


def _run(steps: Callable[..., Coroutine[None, None, None]], *size: int) -> None:
    print("    client     daemon  longest event loop stall")
    with (
        TemporaryDirectory() as directory,
        private_bus(Path(directory)) as bus,
        asyncio.Runner(loop_factory=scale.MeasuredLoop) as runner,
    ):
        store = SqliteStore(Path(directory) / "manager.db")
        runner.run(steps(store, bus, *size))
        store.close()
