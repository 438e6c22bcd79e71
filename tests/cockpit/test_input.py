"""Dialogs accept common spellings, and lead on to the next step."""

import pytest

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import MORE
from tests.cockpit.scripted_cluster import ScriptedCluster
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.simulator.live.host import SimulatedHost

SPELLINGS = {
    "timeOfDay": {
        "2:00": "02:00", "02:00:00": "02:00", "12 am": "00:00", "12.30PM": "12:30",
        "sunday 2pm": "Sun 14:00", "13 pm": "13 pm", "2": "2", "02:00:30": "02:00:30", " ": "",
    },
    "nfsNetworks": {
        "192.0.2.0/255.255.255.0": "192.0.2.0/24",
        "192.0.2.0/255.0.255.0": "192.0.2.0/255.0.255.0",
        "10.0.0.0/8(rw,sync,no_root_squash)": "10.0.0.0/8,no_root_squash",
        "10.0.0.0/8(sync)": "10.0.0.0/8,ro",
        "10.0.0.0/8, RO,fd00::/8; 10.1.0.1": "10.0.0.0/8,ro fd00::/8 10.1.0.1",
    },
    "joinToken": {"vastskyctl join vsky1-a_B --address ADDRESS": "vsky1-a_B"},
}  # fmt: skip


def test_spellings(show: Show) -> None:
    page = show(ScriptedCluster()).go()
    convert = "return import('./spellings.js').then(all => arguments[1].map(all[arguments[0]]))"
    for name, pairs in SPELLINGS.items():
        assert page.run(convert, name, list(pairs)) == list(pairs.values())


@pytest.mark.long
def test_create_attach_and_schedule_without_a_target(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("volumes")
    page.click("Create volume")
    page.fill("Name", " data ")
    page.fill("Size", "40M")
    page.field("Attach to").type("host2")
    page.click("host3", css="label")
    assert_command(page, "volume create data 40M --standby host3 --attach host2")
    page.click("Create")
    page.shows("/dev/vastsky/data")
    page.click("Add schedule")
    page.shows("There is no backup target")
    page.fill("Name", "nas")
    page.fill("Location", "/mnt/nas")
    page.field("I have stored this password").click()
    page.click("Add")
    page.field("Frequency").type("Weekly")
    page.fill("Time of day", "sunday 2:00")
    page.click("Save")
    page.shows("Weekly (Sunday 02:00")
    (volume,) = host.do(lambda c: c.ask(requests.ListVolumes(), views.VolumeList)).volumes
    assert (volume.head, "host3" in volume.standby) == ("host2", True)
    page.click("Jobs")
    page.fill("Search", "volume data")
    page.texts("tbody th", ["Attaching volume data", "Creating volume data"])


@pytest.mark.long
def test_incomplete_import_and_misread_input(host: SimulatedHost, show: Show) -> None:
    new = requests.CreateVolume(name="data", size_bytes=40 << 20, labels=(INCOMPLETE_IMPORT,))
    host.do(lambda cluster: cluster.ask(new, requests.JobStarted))
    page = show(host).go("volumes")
    page.shows("Import incomplete")
    page.click("data")
    page.shows("import is incomplete")
    page.click(*MORE)
    page.click("Labels")
    page.fill("Labels", "env=prod,tier=db")
    page.shows("A comma becomes part of the value")
    page.click("Cancel")
    page.click("Grow")
    page.fill("New size", "+10")
    page.shows("Enter a size such as")
