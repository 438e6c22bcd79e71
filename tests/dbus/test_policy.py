"""Tests the installed configuration of the bus and of polkit."""

import configparser
import re
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.policy_fixtures import ACTIONS, PROJECT, placeholders
from tests.dbus.private_bus import private_bus
from tests.dbus.somebody_else import Call, call_as_nobody, needs_root, reachable_directory
from vastskyd.dbus.interfaces import INTERFACES, OF_KIND
from vastskyd.dbus.object_paths import BUS_NAME, ROOT, ObjectRef
from vastskyd.dbus.polkit_actions import Action
from vastskyd.dbus.server import serve
from vastskyd.model.api import requests

POLICY = PROJECT / "packaging/org.vastsky.Vastsky1.conf"
NAMES = {
    "nodes": "m1",
    "disks": "store2:/dev/sdc",
    "volumes": "v1",
    "attachments": "v1",
    "jobs": "j1",
}


@pytest.fixture
def strict_bus() -> Iterator[str]:
    """Starts a bus with the installed policy, which other users can reach."""
    with reachable_directory() as directory, private_bus(directory, POLICY) as address:
        yield address


@needs_root
async def test_users_may_only_read_without_polkit(strict_bus: str, cluster: FakeCluster) -> None:
    server = await serve(cluster, strict_bus)
    calls: list[Call] = []
    changing = set()
    for interface in INTERFACES:
        kinds = [kind for kind, known in OF_KIND.items() if known is interface]
        path = ObjectRef(kinds[0], NAMES[kinds[0]]).path if kinds else ROOT
        for method in interface.methods:
            calls.append((path, interface.name, method.name, [kind for _, kind in method.inputs]))
            if method.is_restricted:
                changing.add(f"{interface.name}.{method.name}")
    try:
        answers = await call_as_nobody(strict_bus, calls)
    finally:
        await server.close()
    assert len(answers) == len(calls)
    denied = {name for name, answer in answers.items() if answer == f"{BUS_NAME}.Error.Denied"}
    assert denied == changing
    assert not any(isinstance(each, requests.ChangeRequest) for each in cluster.asked)
    assert all(answer == "ok" for name, answer in answers.items() if name not in changing
               and not name.endswith((".GetDisk", ".GetVolume", ".GetJob"))), answers  # fmt: skip


def test_only_root_may_own_the_name() -> None:
    owners = [p.attrib for p in ET.parse(POLICY).getroot() if p.find("allow[@own]") is not None]
    assert owners == [{"user": "root"}]


def test_policy_defines_exactly_the_actions() -> None:
    root = ET.parse(ACTIONS).getroot()
    assert {action.get("id") for action in root.findall("action")} == {a.id for a in Action}
    used = {method.action for interface in INTERFACES for method in interface.methods} - {None}
    assert used == set(Action)
    for text in (*root.iter("description"), *root.iter("message")):
        assert text.get("gettext-domain") == "vastskyd"
        assert text.text
    for grant in ("allow_any", "allow_inactive", "allow_active"):
        said = {element.text for element in root.iter(grant)}
        assert said <= {"auth_admin", "auth_admin_keep"}, "nobody may without a password or a rule"


def test_reference_names_every_method_of_every_action() -> None:
    page = (PROJECT / "docs/guide/security.md").read_text()
    rows = re.findall(r"^\| `([a-z-]+)` \| (.+?) \|", page, re.M)
    expected: dict[str, set[str]] = {action: set() for action in Action}
    for method in (each for interface in INTERFACES for each in interface.methods if each.action):
        expected[method.action].add(method.name)
        expected[Action.DESTROY_DATA] |= {f"{method.name} with `{o}`" for o in method.destroys}
    assert {action: set(names.split(", ")) for action, names in rows} == expected


@pytest.mark.parametrize("catalogue", sorted((PROJECT / "po").glob("*.po")), ids=lambda po: po.stem)
def test_policy_texts_are_translated(catalogue: Path) -> None:
    root = ET.parse(ACTIONS).getroot()
    texts = {text.text for text in (*root.iter("description"), *root.iter("message"))}
    said = re.findall(r'^msgid "(.+)"\nmsgstr "(.+)"$', catalogue.read_text(), re.M)
    assert {original for original, _ in said} == texts
    for original, translated in said:
        assert placeholders(original) == placeholders(translated)
    assert "fuzzy" not in catalogue.read_text()


def test_destroying_data_always_needs_a_new_password() -> None:
    root = ET.parse(ACTIONS).getroot()
    for action in (Action.DESTROY_DATA, Action.FAILOVER_VOLUME, Action.MANAGE_CLUSTER,
                   Action.CHANGE_CLUSTER):  # fmt: skip
        defaults = root.find(f"action[@id='{action.id}']/defaults/allow_active")
        assert defaults is not None
        assert defaults.text == "auth_admin"


def test_bus_starts_the_systemd_service() -> None:
    activation = configparser.ConfigParser()
    activation.read(PROJECT / "packaging/org.vastsky.Vastsky1.service")
    asked = activation["D-BUS Service"]
    assert asked["Name"] == BUS_NAME
    unit = (PROJECT / "units/vastskyd.service").read_text()
    assert f"Alias={asked['SystemdService']}\n" in unit
