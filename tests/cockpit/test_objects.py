"""The pages of object stores."""

from pathlib import Path

import pytest

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.scripted_cluster import ScriptedCluster
from tests.dbus.fake_cluster import STORE
from vastskyd.model.api import requests

pytestmark = pytest.mark.long


def test_counters_certificate_and_locating(show: Show, tmp_path: Path) -> None:
    cluster = ScriptedCluster()
    page = show(cluster).go("objects")
    page.click("media")
    page.shows("Object store media", STORE.endpoint, "192.0.2.20:18800")
    page.find("tr", "media-set-1Servingm1 (a)2/21081,2204.0 GiB1.0 GiB free")

    page.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(tmp_path))
    page.click("Download CA certificate")
    saved = tmp_path / "media-ca.pem"
    page.until("it is saved", lambda: saved.exists() and saved.read_text() == STORE.ca_certificate)

    page.click("Locate an object")
    page.fill("Bucket", "photos")
    page.fill("Object key", "a b/c")
    assert_command(page, "objects locate media 'photos/a b/c'")
    page.click("Locate")
    page.find("dialog tr", "(original)1.0 GiB1m1m1, store2")
    assert requests.LocateObject(store="media", bucket="photos", key="a b/c") in cluster.received
