"""Encrypted volumes on the page, against a simulated cluster."""

import pytest

from tests.cockpit.conftest import Show
from vastskyd.model.api import requests
from vastskyd.model.cluster.keys import id_of_key, make_key
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long

KEY = make_key("1" * 64)


def test_encrypted_volume_needs_the_key_and_shows_it(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("volumes")
    page.click("Create volume")
    page.fill("Name", "payroll")
    page.fill("Size", "20M")
    page.field("Encrypt at rest").click()
    page.find("[role=alert]", "no key for encrypted volumes")
    host.do(lambda cluster: cluster.load_key(requests.LoadKey(key=KEY)))
    page.fill("Size", "24M")
    page.shows("vastskyctl volume create payroll 24M --encrypt")
    page.texts("[role=alert]", [])
    page.click("Create")
    page.shows(f"LUKS2, key {id_of_key(KEY)}")
    page.click("Hosts")
    page.click("host2", css="th a")
    page.shows("Encryption keys", id_of_key(KEY))
