"""Tests the certificates of several managers after years, replacements and restores."""

import io
import json
import shutil
import time

import pytest
from msgspec.structs import replace

from tests.node.daemon_fixtures import YEAR_S
from tests.node.site_fixtures import Site, has_three_managers, site
from tests.peers.lab import until
from vastskyd.kernel.clock import SystemClock
from vastskyd.node import backup
from vastskyd.peers.authorities import read_files
from vastskyd.peers.ca import (
    CA_CERT,
    NODE_CERT,
    CertificateAuthority,
    NodeKey,
    life_of,
    parse_certificate,
    public_key_digest,
)

__all__ = ["site"]

HOSTS = ("host1", "host2", "host3")


def redate(site: Site, host: str, years: float) -> None:
    tls, ca = site.state(host) / "tls", CertificateAuthority.load(site.state("host1") / "ca")
    key, then_s = NodeKey.load(tls), time.time() + years * YEAR_S
    issued = ca.issue(key.csr_pem(), host, (site.address(host),), then_s, is_manager=True)
    key.save(tls, issued, (tls / CA_CERT).read_text())


def is_valid(site: Site, host: str) -> bool:
    certificate = parse_certificate((site.state(host) / "tls" / NODE_CERT).read_text())
    return life_of(certificate).includes(time.time())


def back_up(site: Site, host: str) -> backup.Backup:
    file = io.BytesIO()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(backup, "read_records", lambda _: site.world.shared.records.rows())
        backup.write(backup.collect(site.state(host), time.time()), file)
    return backup.parse(io.BytesIO(file.getvalue()))


async def restore(site: Site, saved: backup.Backup) -> None:
    host = saved.identity.node
    await site.reinstall(host)
    await site.stop(host)
    backup.restore(saved, site.state(host))
    await site.boot(host)


@pytest.mark.parametrize("years", [-5.1, pytest.param(2, marks=pytest.mark.long)])
async def test_standbys_renew_their_invalid_certificates(site: Site, years: float) -> None:
    await site.create(*HOSTS, options="")
    await site.power_off(*HOSTS)
    for host in HOSTS:
        redate(site, host, years)
    for host in ("host2", "host3"):  # the simulated etcd would elect a leader without certificates
        await site.boot(host)
        await until(lambda host=host: is_valid(site, host))
        await site.power_off(host)
    await site.start(*HOSTS)
    await site.until("host2", lambda now: now.nodes_online == 3)


@pytest.mark.long
async def test_standby_extends_an_expired_ca(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.create(*HOSTS, options="")
    await site.power_off(*HOSTS)
    with monkeypatch.context() as patch:
        patch.setattr(SystemClock, "now_s", lambda _: time.time() + 11 * YEAR_S)
        await site.boot("host2")
        await until(lambda: not is_valid(site, "host2"))
        await site.power_off("host2")
    await site.start(*HOSTS)  # the clock was only wrong
    await site.until("host2", lambda now: now.nodes_online == 3)


@pytest.mark.long
async def test_replaced_manager_stays_out_after_its_own_renewal(site: Site) -> None:
    await site.create(*HOSTS, options="")
    old, copy = site.root / "old", site.world.stores["host3"].copy
    shutil.copytree(site.state("host3"), old, symlinks=True)
    await site.reinstall("host3")
    await site.until("host1", lambda now: now.nodes_online == 2)
    await site.join("host3", "host1", "--replace")
    await site.power_off("host3")
    shutil.rmtree(site.state("host3"))
    old.rename(site.state("host3"))
    site.world.stores["host3"].copy = copy
    redate(site, "host3", -5.1)
    await site.boot("host3")
    await site.until("host1", lambda _: "was replaced" in str(site.hosts["host3"].local().problems))
    assert is_valid(site, "host3")


async def test_standby_backup_restores_the_current_ca(site: Site) -> None:
    await site.create(*HOSTS, options="")
    saved, current = back_up(site, "host2"), read_files(site.state("host1") / "ca")
    assert saved.texts[f"ca/{CA_CERT}"] == current[CA_CERT]
    # Release 0.7.0 has saved the CA with which the host had last been the leader.
    CertificateAuthority.create(saved.identity.cluster, time.time()).save(site.root / "old/ca")
    await site.reinstall(*HOSTS)
    await restore(site, replace(saved, texts=saved.texts | read_files(site.root / "old")))
    assert read_files(site.state("host2") / "ca") == current
    await site.run("host2", "cluster recover --yes --allow-missing")
    for host in ("host1", "host3"):
        await site.join(host, "host2", "--replace")
    await site.until("host3", lambda now: now.disks_online == 3)


@pytest.mark.long
async def test_backup_of_a_replaced_manager_is_accepted(site: Site) -> None:
    await site.create(*HOSTS, options="")
    saved, members = back_up(site, "host3"), site.state("host2") / "tls/members.json"
    await site.reinstall("host3")
    await site.until("host1", lambda now: now.nodes_online == 2)
    await site.join("host3", "host1", "--replace")
    await site.run("host1", "cluster set --manager host1 --manager host2 --manager host3")
    await site.until("host2", has_three_managers)
    assert '"revoked":["' in members.read_text()
    await site.reinstall("host1")
    await restore(site, saved)
    await site.until("host3", lambda now: now.nodes_online == 2)
    await site.run("host3", "cluster recover --yes --allow-missing")
    await site.until("host3", lambda _: '"revoked":["' not in members.read_text())


async def test_join_accepts_a_manager_whose_key_was_once_revoked(site: Site) -> None:
    """host2 was off while the replaced machine joined again, and became the manager."""
    await site.create("host1", "host2")
    await site.power_off("host2")
    key = public_key_digest(NodeKey.load(site.state("host1") / "tls").key.public_key())
    member = {"node": "host1", "from_s": 1.0, "key": "the successor's", "revoked": [key]}
    (site.state("host2") / "tls/members.json").write_text(json.dumps([member]))
    await site.boot("host2")
    assert "has not reported" not in await site.join("host2", "host1")
    assert site.hosts["host2"].local().connected


@pytest.mark.long
async def test_backup_is_restored_on_new_addresses(site: Site) -> None:
    await site.create(*HOSTS, options="")
    await site.run("host1", "volume attach data host1")
    await site.world.hosts["host1"].write("data", 0, 7)
    await site.world.hosts["host1"].flush("data")
    saved = back_up(site, "host2")
    site.world.shared.running.clear()  # the simulated etcd ignores addresses
    await site.power_off(*HOSTS)
    site.moved = {host: f"127.0.0.1{host[-1]}" for host in HOSTS}
    await site.start(*HOSTS)
    await site.reinstall("host3")
    await restore(site, saved)
    await site.run("host2", "cluster recover --yes --allow-missing")
    await site.join("host2", "host2")
    await site.join("host1", "host2")
    await site.join("host3", "host2", "--replace")
    await site.until("host1", lambda now: has_three_managers(now) and now.disks_online == 3)
    await site.run("host1", "volume attach data host1")
    assert await site.world.hosts["host1"].read("data", 0) == 7
