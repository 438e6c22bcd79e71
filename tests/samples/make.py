"""Writes the samples of a release with that release's own code. README.md beside this has the call.

It runs in a work tree of the release: all that it imports is the release's.
"""

import gzip
import io
import json
import re
import sys
import tarfile
import tempfile
import xml.etree.ElementTree as ET
from pathlib import Path

import click
from msgspec import inspect

from tests.fakes.addresses import FakeAddresses
from tests.sim.cluster import CLUSTER, TOGETHER, SimCluster
from tools.docgen.json_types import type_word
from vastskyd.cli.main import main as vastskyctl
from vastskyd.config.settings import ALLOWED_VALUES, Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.model import requests, views
from vastskyd.model.disk_metadata_slots import choose
from vastskyd.model.ids import NodeId
from vastskyd.model.manager_records import Candidate
from vastskyd.model.record import Record
from vastskyd.model.records import Role
from vastskyd.model.units import MIB
from vastskyd.node import bootstrap
from vastskyd.node.credentials import Credentials
from vastskyd.simulator import loop
from vastskyd.store.sqlite import SqliteStore

ADDRESS = "10.0.0.1"


class Clock(SystemClock):
    """Gives the founded cluster the id that the simulated one has."""

    def new_token(self, digits: int) -> str:
        return CLUSTER if digits == len(CLUSTER) else super().new_token(digits)


async def live(cluster: SimCluster) -> None:
    """Leaves records of all kinds but candidates, and extents on the disks."""
    await cluster.enrol_all()
    await cluster.create("data", copies=3)
    await cluster.create("single", 8 * MIB, copies=1)
    await cluster.create("gone", copies=2)
    await cluster.attach("data", "n2")
    assert await cluster.checker.write("n2", "data", 1)
    await cluster.do(requests.ScrubVolume(volume="data"))
    await cluster.delete("gone")
    await cluster.ask(requests.CreateToken(roles=(Role.STORAGE,)))
    await cluster.do(
        requests.CreateVolume(name="keyed", size_bytes=8 * MIB, idempotency_key="once")
    )
    disks = await cluster.ask(requests.ListDisks())
    spare = next(disk for disk in disks.disks if disk.node == "n3" and "single" not in disk.volumes)
    await cluster.do(requests.RetireDisk(disk=spare.id))


def simulated() -> tuple[dict[str, dict[str, bytes]], dict[str, tuple[bytes, ...]]]:
    """A manager's records, and the description slots of each disk by its serial."""
    found = {}

    async def run() -> None:
        cluster = SimCluster(1, TOGETHER, disk_bytes=256 * MIB)
        await live(cluster)
        disks = {m.serial: tuple(m.slots) for h in cluster.world.hosts.values() for m in h.media}
        found["it"] = (cluster.world.stores[cluster.manager].load(), disks)

    loop.run(run(), 3600)
    return found["it"]


def state_directory(records: dict[str, dict[str, bytes]], state: Path) -> None:
    """node.json, certificates and database of the manager's host."""
    config = Config(state_dir=str(state))
    request = requests.InitCluster(
        name="sim", node="n1", roles=tuple(Role), addresses=(ADDRESS,), rack="r1"
    )
    bootstrap.found(config, Clock(), request, Credentials(None), FakeAddresses(ADDRESS))
    store = SqliteStore(bootstrap.database(config))
    old = tuple((kind, key) for kind, keys in store.load().items() for key in keys)
    puts = tuple((kind, key, value) for kind in records for key, value in records[kind].items())
    store.commit(puts, old)
    transaction = Transaction(load(store.load()))
    transaction.put(
        Candidate(key="n2:ata-1", node=NodeId("n2"), tries=2, reason="it has a file system")
    )
    store.commit(transaction.puts(), transaction.deletes())
    manager = load(store.load()).node("n1")
    store.close()
    token = bootstrap.issuer(config, Clock()).token(
        CLUSTER, manager, "a-secret-of-a-sample", 4e9, (Role.STORAGE,)
    )
    (state / "join-token").write_text(token + "\n")


def without_times(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.mtime = 0
    return member


def archive(directory: Path) -> bytes:
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w") as tar:
        tar.add(directory, ".", filter=without_times)
    return gzip.compress(content.getvalue(), mtime=0)


def commands(command: click.Command, name: str = "vastskyctl") -> dict[str, list[str]]:
    """Each command with the words that it knows: options, and arguments in capitals."""
    if isinstance(command, click.Group):
        found = {}
        for each in command.commands.values():
            found |= commands(each, f"{name} {each.name}")
        return found
    words = [
        word
        for parameter in command.params
        for word in (
            parameter.opts + parameter.secondary_opts
            if isinstance(parameter, click.Option)
            else [str(parameter.name).upper()]
        )
    ]
    return {name: sorted(words)}


def types(module: object) -> dict[str, dict[str, str]]:
    """Members and their types of all that --json prints."""
    found = {}
    for kind in vars(module).values():
        if isinstance(kind, type) and issubclass(kind, Record) and kind is not Record:
            described = inspect.type_info(kind)
            assert isinstance(described, inspect.StructType)
            found[kind.__name__] = {f.name: type_word(f.type) for f in described.fields}
    return found


def introspection(shipped: str) -> str:
    """The D-Bus interfaces without their documentation."""
    root = ET.fromstring(re.sub(r"<!DOCTYPE.*?>", "", shipped, flags=re.S))
    for parent in list(root.iter()):
        for said in parent.findall("annotation[@name='org.gtk.GDBus.DocString']"):
            parent.remove(said)
            parent.text = None
    ET.indent(root)
    return ET.tostring(root, encoding="unicode") + "\n"


def main(release: str, tree: Path, to: Path) -> None:
    records, disks = simulated()
    with tempfile.TemporaryDirectory() as made:
        state = Path(made) / "state"
        state_directory(records, state)
        for serial, slots in disks.items():
            assert choose(slots), serial
            for number, slot in enumerate(slots):
                (state / "disks").mkdir(exist_ok=True)
                (state / "disks" / f"{serial}.{number}").write_bytes(slot)
        (to / f"state-{release}.tar.gz").write_bytes(archive(state))
    offered = {
        "commands": commands(vastskyctl),
        "json": types(views),
        "settings": sorted(ALLOWED_VALUES),
    }
    (to / f"offered-{release}.json").write_text(json.dumps(offered, indent=1) + "\n")
    xml = (tree / "packaging/org.vastsky.Vastsky1.xml").read_text()
    (to / f"dbus-{release}.xml").write_text(introspection(xml))


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
