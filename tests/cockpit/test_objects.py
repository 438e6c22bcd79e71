"""The pages of object stores."""

import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.cockpit.commands import assert_command
from tests.cockpit.conftest import Show
from tests.cockpit.scripted_cluster import ScriptedCluster
from tests.dbus.fake_cluster import STORE, job
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.objects.stores import StoreSettings
from vastskyd.model.record import Record
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long


def settings(host: SimulatedHost) -> StoreSettings:
    return host.do(lambda c: c.members["host1"].manager.records.volume("media-index").store)


def test_life_of_a_store(host: SimulatedHost, show: Show) -> None:
    page = show(host).go("objects")
    page.click("Create object store")
    page.fill("Name", "media")
    for grouped in ("2,000 GB", "1,024G", "1.500 GB"):
        page.fill("Size", "1,5G")
        page.find("dialog p", "This is 1.5")
        page.fill("Size", grouped)
        page.find("dialog p.invalid", "without a thousands separator")
        assert "media SIZE" in page.run("return document.querySelector('dialog').textContent")
    page.fill("Size", "128M")
    page.fill("Floating IP address", "10.0.0.60/24")
    page.fill("DNS names", "<b>s3</b>")
    page.find("[role=alert]", "<b>s3</b>")
    page.fill("DNS names", "s3.lan")
    assert_command(
        page, "objects create media 128M --address 10.0.0.60/24 --dns-name s3.lan --no-key"
    )
    page.click("Create")
    page.shows("Object store media", "https://10.0.0.60:9000", "until you add a key")
    page.find("dd", "Serving")

    page.click("Add key")
    page.fill("Name", "web")
    page.fill("Buckets", "photos, videos")
    page.field("Read only").click()
    assert_command(page, "objects key add media web --bucket photos --bucket videos --read-only")
    page.click("Add")
    page.click("Commands for the AWS CLI", css="summary")
    shown = dict(re.findall(r"export (\w+)=(\S+)", page.find("dialog pre").text))
    (key,) = settings(host).keys
    assert (shown["AWS_ACCESS_KEY_ID"], shown["AWS_SECRET_ACCESS_KEY"]) == (key.id, key.secret)
    assert (key.read_only, key.buckets) == (True, ("photos", "videos"))
    page.click("Close")
    page.find("main tr", f"web{key.id}Read onlyphotos, videos")
    page.await_closed_dialog()
    kept = "[document.body.outerHTML, location.href, localStorage, sessionStorage]"
    assert key.secret not in page.run(f"return JSON.stringify({kept})")
    page.click("Remove: web")
    assert_command(page, "objects key remove media web")
    page.click("Remove")
    page.shows("until you add a key")

    page.click("Add set")
    page.fill("Size", "128M")
    page.fill("Weight", "0")
    assert_command(page, "objects set add media 128M --weight 0")
    page.click("Add")
    page.find("main tr", "media-set-2Serving")
    page.find("button[aria-disabled][title*='would accept new files']", "Remove")
    page.click("Weight: media-set-2")
    page.fill("Weight", "20")
    assert_command(page, "objects set weight media 2 20")
    page.click("Save")
    page.click("Remove: media-set-1")
    assert_command(page, "objects set remove media 1")
    page.click("Remove")
    page.hides("media-set-1", css="table")
    assert [(each.id, each.weight) for each in settings(host).sets] == [(2, 20)]

    page.click("Set up")
    page.fill("Bucket", "photos")
    page.fill("Client networks", "10.0.0.0/24")
    assert_command(page, "objects spread media --bucket photos --allow 10.0.0.0/24")
    page.click("Save")
    page.shows("10.0.0.60:18800")
    page.click("Turn off")
    assert_command(page, "objects spread media --off")
    page.click("Turn off")
    page.hides("10.0.0.60:18800")

    page.click("Settings")
    page.fill("DNS names", " ")
    assert_command(page, "objects change media --no-dns-names")
    page.click("Save")
    page.hides("s3.lan", css="dl")

    page.click("media-set-2", css="th a")
    page.shows("Volume media-set-2")
    page.hides("Stop services")
    page.click("media", css="dd a")
    page.shows("Object store media")
    page.click("Delete")
    page.fill("Type media to confirm", "media")
    assert_command(page, "objects delete media")
    page.field("Keep the volumes").click()
    assert_command(page, "objects delete media --keep-volumes")
    page.click("Delete")
    page.shows("No object stores yet")
    assert settings(host) is None


def test_the_secret_of_a_saved_key_is_shown_although_its_job_fails(show: Show) -> None:
    class FailingGateway(ScriptedCluster):
        async def forward(self, request: Record) -> Record:
            if not isinstance(request, requests.AddStoreKey):
                return await super().forward(request)
            if not request.dry_run:
                self.secret = request.secret
                key = replace(STORE.keys[0], name=request.name, key_id=request.key_id)
                self.stores = (replace(STORE, keys=(key,)),)
                self.ended = job(state=JobState.FAILED, message="m1 is down", error_code="Device")
            return requests.JobStarted(job=job())

    cluster = FailingGateway()
    page = show(cluster).go("objects/media")
    page.click("Add key")
    page.fill("Name", "alice")
    page.click("Add")
    page.shows("does not work yet", "m1 is down")
    page.find("dialog dd", cluster.secret)


def test_counters_certificate_and_locating(show: Show, tmp_path: Path) -> None:
    cluster = ScriptedCluster()
    page = show(cluster).go("objects")
    page.click("media")
    page.shows("Object store media", STORE.endpoint, "192.0.2.20:18800")
    page.find("tr", "media-set-1Servingm12/21081,2204.0 GiB1.0 GiB free")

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
