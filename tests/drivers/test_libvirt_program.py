"""Tests how the libvirt hook reads domains, and how its script and its program are called."""

import os
import re
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from tests.cli.conftest import bus_address, cluster, shared_bus
from tests.dbus.fake_cluster import VIEW, VOLUMES, FakeCluster
from tests.sim.hypervisors import disk, domain_xml
from tests.waiting import HANG_LIMIT_S
from vastskyd.drivers import claims
from vastskyd.drivers.libvirt import migrations
from vastskyd.drivers.libvirt.domain import parse_domain
from vastskyd.model.api import requests
from vastskyd.model.errors import InvalidError

__all__ = ["bus_address", "cluster", "shared_bus"]

TOP = Path(__file__).parents[2]
WITH_DATA_FILE = "<source file='/a'><dataStore><source dev='/dev/vastsky/b'/></dataStore></source>"
ID = "0123456789abcdef01234567"
PROGRAM = "import sys; from vastskyd.drivers.libvirt.hook import main; sys.exit(main())"


@pytest.mark.parametrize(
    ("devices", "volumes"),
    [
        (disk("a") + disk("b", "<shareable/>") + disk("c", "<readonly/>"),
         {"a": False, "b": True, "c": True}),
        (disk("a") + disk("a", "<readonly/>"), {"a": False}),
        (disk(f"by-id/{ID}"), {ID: False}),
        (disk(f"../disk/by-id/vastsky-guest-{ID}"), {ID: False}),
        (disk("a", "<backingStore><source dev='/dev/vastsky/b'/></backingStore>"),
         {"a": False, "b": True}),
        (disk("a", "<mirror><source dev='/dev/vastsky/b'/></mirror>"), {"a": False, "b": False}),
        (f"<disk>{WITH_DATA_FILE}</disk>", {"b": False}),
        (disk("a", f"<mirror>{WITH_DATA_FILE}</mirror>"), {"a": False, "b": False}),
        (disk("a", f"<backingStore>{WITH_DATA_FILE}</backingStore>"), {"a": False, "b": True}),
        (disk("a@monday") + disk(f"by-id/{ID}-part1") + disk("../sda"), {}),
        ("<disk type='block' device='cdrom'/><disk><source file='/a.qcow2'/></disk>", {}),
    ],
)  # fmt: skip
def test_volumes_of_a_domain(devices: str, volumes: dict[str, bool]) -> None:
    assert parse_domain(domain_xml("vm", devices)).volumes == volumes


def test_nvram_is_a_volume_too() -> None:
    nvram = b"<os><nvram type='block'><source dev='/dev/vastsky/efi'/></nvram></os>"
    assert parse_domain(b"<domain><name>vm</name>%s</domain>" % nvram).volumes == {"efi": False}


@pytest.mark.parametrize("text", [b"", b"<pool><name>a</name></pool>", domain_xml("../a", "")])
def test_other_input_is_refused(text: bytes) -> None:
    with pytest.raises(InvalidError, match="not the XML of a domain"):
        parse_domain(text)


def test_documents_agree_with_the_code() -> None:
    guide = (TOP / "docs/guide/virtual-machines.md").read_text()
    (template,) = re.findall(r"```xml\n(.*?)```", guide, re.S)
    assert parse_domain(template.replace("@NAME@", "vm1").encode()).volumes == {"vm1": False}
    page = " ".join((TOP / "docs/man/vastsky-libvirt-hook.1.md").read_text().split())
    assert f"waits up to {claims.CLAIM_TIMEOUT_S:g} s" in page
    assert f"Waits up to {claims.RELEASE_TIMEOUT_S:g} s" in page
    assert f"unreachable for {claims.FOR_GUESTS.dead_after_s:g} s" in page
    assert f"valid for {migrations.NOTE_LIFE_S:g} s" in page


def call(*command: str | Path, text: bytes) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(
        command, input=text, capture_output=True, timeout=HANG_LIMIT_S, check=False, cwd=TOP
    )


def test_program_asks_over_dbus_and_explains_a_refusal(cluster: FakeCluster) -> None:
    def hook(volume: str, operation: str) -> subprocess.CompletedProcess[bytes]:
        text = domain_xml("vm", disk(volume))
        return call(sys.executable, "-c", PROGRAM, "vm", operation, "end", "migrated", text=text)

    name = VOLUMES[0].name
    cluster.volumes = (msgspec.structs.replace(VOLUMES[0], head=VIEW.node),)
    done = hook(name, "release")
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")
    assert requests.DetachVolume(volume=VOLUMES[0].id, head=VIEW.node) in cluster.wanted
    done = hook("missing", "prepare")
    assert (done.returncode, done.stdout) == (3, b"")
    assert done.stderr.startswith(b"vastsky: there is no volume")


@pytest.mark.parametrize(
    ("operation", "devices", "is_installed", "is_called"),
    [
        ("prepare", disk("a"), True, True),
        ("release", disk(f"../disk/by-id/vastsky-{ID}").replace("vastsky/../", ""), True, True),
        ("reconnect", disk("a"), True, False),
        ("prepare", "<disk><source dev='/dev/sda'/></disk>", True, False),
        ("prepare", disk("a"), False, False),
    ],
)
def test_script_depends_on_the_program_only_when_it_must(
    tmp_path: Path, operation: str, devices: str, is_installed: bool, is_called: bool
) -> None:
    program, script = tmp_path / "program", tmp_path / "hook"
    source = (TOP / "packaging/libvirt-hook").read_text()
    script.write_text(source.replace("/usr/bin/vastsky-libvirt-hook", str(program)))
    if is_installed:
        program.write_text('#!/bin/sh\necho "$1,$2" >&2; cat >&2; exit 4\n')
        os.chmod(program, 0o755)
    text = domain_xml("my vm", devices)
    done = call("sh", script, "my vm", operation, "begin", "-", text=text)
    called = (4, b"my vm,%s\n%s\n" % (operation.encode(), text))
    assert (done.returncode, done.stderr) == (called if is_called else (0, b""))
