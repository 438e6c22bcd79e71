"""Measures lists and other requests through the real manager, D-Bus service, bus and clients.

Hosts exist only as reports. All times are CPU times.
"""

import asyncio
import os
import resource
import sys
import time
from collections.abc import Awaitable, Callable, Iterator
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
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ANY_HEAD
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


def _clients_s() -> float:
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


async def show(what: str, act: Callable[[], Awaitable[str | None]]) -> None:
    loop = asyncio.get_running_loop()
    assert isinstance(loop, scale.MeasuredLoop)
    await asyncio.sleep(0)
    loop.longest_s, own_s, clients_s = 0.0, time.process_time(), _clients_s()
    note = await act()
    await asyncio.sleep(0)
    times_s = (_clients_s() - clients_s, time.process_time() - own_s, loop.longest_s)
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


def run(volumes: int = 2000, snapshots: int = 10, nodes: int = 5) -> None:
    print(f"{volumes} volumes with {snapshots} snapshots each, {nodes} nodes")
    print("    client     daemon  longest event loop stall")
    with (
        TemporaryDirectory() as directory,
        private_bus(Path(directory)) as bus,
        asyncio.Runner(loop_factory=scale.MeasuredLoop) as runner,
    ):
        store = SqliteStore(Path(directory) / "manager.db")
        runner.run(measure(store, bus, volumes, snapshots, nodes))
        store.close()
