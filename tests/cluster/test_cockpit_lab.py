"""Users log in to Cockpit on a host of a real cluster."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cockpit.browser import Browser, browser
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.hosts import MANAGER
from tools.lab.download import download
from tools.lab.relay import relayed
from vastskyd.model.api import views
from vastskyd.model.cluster.records import AttachmentState

pytestmark = [pytest.mark.lab, pytest.mark.usefixtures("empty")]

PORT = 9090
PASSWORD = "correct horse"
ADMINISTRATOR = "anna"
USER = "ulf"
# The second keeps sessions, the third lets others than root in. The lab starts none of them.
SERVICES = "cockpit.socket systemd-logind.service systemd-user-sessions.service"
METRICS_FILE = "/etc/vastsky/vastskyd.toml.d/metrics.toml"
SCRAPE_HEALTH = "busybox wget -qO- http://127.0.0.1:8882/metrics | grep ^vastsky_volume_health"


@pytest.fixture
def host(cluster: Cluster, debs: tuple[Path, ...]) -> Iterator[str]:
    """A host with the page, an administrator and a user. It is not the manager."""
    name = next(name for name in cluster.hosts.heads if name != MANAGER)
    guest = cluster[name]
    page = debs[0].with_name(f"cockpit-vastsky_{debs[0].name.partition('_')[2]}")
    guest.put("/root/page.deb", page.read_bytes())
    guest.run("dpkg -i /root/page.deb", 300)
    for user, groups in ((ADMINISTRATOR, "sudo"), (USER, "users")):
        guest.run(f"useradd -m -s /bin/bash -G {groups} {user}")
        guest.run(f"echo '{user}:{PASSWORD}' | chpasswd")
    guest.run(f"systemctl unmask {SERVICES}; systemctl start {SERVICES}", 120)
    yield name
    guest.run(
        "systemctl stop cockpit.socket cockpit.service;"
        f" for user in {ADMINISTRATOR} {USER}; do pkill -KILL -u $user; userdel -r $user; done;"
        " dpkg -P cockpit-vastsky",
        300,
        check=False,
    )


@pytest.fixture
def metrics(cluster: Cluster) -> Iterator[None]:
    names = ("python3-decorator", "python3-prometheus-client")
    cluster.lab.install([download(name, Path("build").resolve()) for name in names], [MANAGER])
    cluster[MANAGER].put(METRICS_FILE, b'[metrics]\nlisten = ["127.0.0.1"]\n')
    cluster[MANAGER].run("systemctl reload vastskyd", 60)
    yield
    cluster[MANAGER].run(f"rm {METRICS_FILE} && systemctl reload vastskyd", 60)


@contextmanager
def logged_in(cluster: Cluster, host: str, user: str, folder: Path) -> Iterator[Browser]:
    """Logs in and opens the volume's page."""
    folder.mkdir()
    with relayed(cluster[host], PORT) as port, browser(folder) as page:
        page.open(f"https://127.0.0.1:{port}/vastsky#/volumes/seen")
        page.find("#login-user-input").type(user)
        page.find("#login-password-input").type(PASSWORD)
        page.find("#login-button").click()
        page.enter("iframe[name='cockpit1:localhost/vastsky']")
        page.shows("Volume seen")
        yield page


def test_only_an_administrator_can_detach(cluster: Cluster, host: str, tmp_path: Path) -> None:
    with cluster.new_volume("seen", 16, host):
        with logged_in(cluster, host, USER, tmp_path / USER) as page:
            page.shows("/dev/vastsky/seen", "Requests in flight")
            page.wait(
                "the kernel's counters give a rate",
                "return document.querySelector('.graph strong').textContent.endsWith('/s')",
            )
            page.click("Detach", css=".card-header button")
            page.shows("Turn on administrative access")
            assert cluster.volume("seen").attachment is AttachmentState.ATTACHED
        with logged_in(cluster, host, ADMINISTRATOR, tmp_path / ADMINISTRATOR) as page:
            page.leave()
            page.find("#super-user-indicator button").click()
            page.find("div[role=dialog] input").type(PASSWORD)
            page.find("div[role=dialog] button.pf-m-primary").click()
            page.find("#super-user-indicator", "Administrative access")
            page.enter("iframe[name='cockpit1:localhost/vastsky']")
            page.click("Detach", css=".card-header button")
            page.shows("vastskyctl volume detach seen")
            page.click("Detach")
            page.shows("Volume seen detached from")
            assert cluster.volume("seen").attachment is None


@pytest.mark.usefixtures("metrics")
def test_all_interfaces_report_a_lost_host(cluster: Cluster, host: str, tmp_path: Path) -> None:
    def assert_reported(health: str) -> None:
        cluster.healthy("seen", health)  # through D-Bus
        assert cluster.hosts.ask(views.VolumeList, "volume list").volumes[0].health == health
        scrape = f"{SCRAPE_HEALTH} | grep {health}"
        eventually(f"the metrics say {health}", lambda: cluster[MANAGER].run(scrape), 30)

    with cluster.new_volume("seen", 16, host) as device:
        writer = Writer(cluster[host], device, "seen").begin()
        writer.goes_on()
        store = cluster.stores_of("seen")[0]
        with logged_in(cluster, host, USER, tmp_path / USER) as page:
            cluster[store].kill()
            writer.goes_on()
            assert_reported("degraded")
            page.shows("Degraded")
        cluster.power_on(store)
        assert_reported("redundant")
        writer.end()
        writer.verify()
