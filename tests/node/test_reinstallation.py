"""Founds a cluster again from its disks: vastskyctl, D-Bus, daemons and certificates are real, on
the loopback. Kernels, etcd and the resolver are simulated."""

import re
from pathlib import Path

import pytest

from tests.node.site_fixtures import Site, has_three_managers, site
from vastskyd.model.cluster.records import Role
from vastskyd.node.export_certificates import ServerCertificates
from vastskyd.peers.authorities import read_files, write_files
from vastskyd.peers.limits import WireLimits

__all__ = ["site"]

GUIDE = Path(__file__).parents[2] / "docs/guide/recovery.md"
SECTION = "\n## Recovering from the data disks alone\n"


async def test_the_guide_works_as_printed(site: Site) -> None:
    await site.create("host1", "host2", "host3", options="")
    await site.run("host1", "volume attach data host2")
    cluster, token = (await site.status("host1")).cluster, "vsky1-..."
    await site.reinstall(*site.hosts)
    section = GUIDE.read_text().split(SECTION)[1].partition("\n## ")[0]
    page = section.replace("10.0.1.", "127.0.0.").replace("c0ffee0123456789", cluster)
    steps = re.findall(r"(host\d)# vastskyctl (.*?)\n(.*?)(?=host\d#|```)", page, re.S)
    assert len(steps) == page.count("# vastskyctl") > 0
    for host, command, printed in steps:
        typed = command.replace("vsky1-...", token)
        output = await site.run(host, typed, fails="hint:" in printed)
        token = output if output.startswith("vsky1-") else token
        assert output.replace(token, "vsky1-...").split() == printed.split(), output
    await site.until("host3", lambda now: has_three_managers(now) and now.health == "ok")
    assert (await site.status("host3")).cluster == cluster


async def test_survivors_get_new_certificates(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.create("host1", "host2", "host3")
    await site.run("host1", "volume attach data host2")
    await site.reinstall("host1")
    assert "cluster init --from-disks" in await site.run("host2", "cluster recover", fails=True)
    restarted = set()

    async def stop_foreign(_: ServerCertificates, tls: Path) -> None:
        restarted.add(tls.parents[1].name)

    monkeypatch.setattr(ServerCertificates, "stop_foreign", stop_foreign)
    site.resolves = True
    await site.found("host1", "--one-manager")
    assert "warning" not in await site.join("host2", "host1")
    assert "node host3" in await site.run("host2", "cluster recover --yes", fails=True)
    assert not restarted
    await site.run("host2", "cluster recover --yes --allow-missing")
    assert "warning" not in await site.join("host3", "host1")
    await site.until("host1", lambda now: now.nodes_online == len(restarted) == 3)
    assert [each.name for each in site.hosts["host2"].local().volumes] == ["data"]


async def test_a_survivor_succeeds_its_manager_only_once_that_is_lost(site: Site) -> None:
    await site.create("host1", "host2")
    assert "is a manager" in await site.found("host1", fails=True)
    assert "answers at 127.0.0.1" in await site.found("host2", fails=True)
    await site.reinstall("host1")
    assert "stays node host2" in await site.found("host2", "--node other2", fails=True)
    await site.run("host2", "cluster init --from-disks")
    await site.boot("host3")  # a simulated kernel cannot change its name
    site.move_disk("host1", "host3")
    assert "were in node host1" in await site.join("host3", "host2")
    assert "2 of 2" in await site.run("host2", "cluster recover --yes")
    await site.run("host3", "volume attach data host3")
    await site.until("host3", lambda now: now.volumes_redundant)


async def test_an_old_manager_is_found_by_name_or_address(site: Site) -> None:
    await site.create("host1", "host2", "host3")
    await site.reinstall("host2")
    assert "answers at 127.0.0.1" in await site.found("host2", "--peer 127.0.0.1", fails=True)
    site.resolves = True
    assert "answers at host1" in await site.found("host2", fails=True)
    site.resolves = False
    await site.found("host2")
    assert "manager host1 answers" in await site.join("host3", "host2", fails=True)
    assert "also founded again" in await site.join("host2", "host1", fails=True)


async def test_a_surviving_manager_keeps_the_last_records(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An old manager is found when it dials. One that is missed refuses to join."""
    await site.create("host1", "host2", "host3", options="")
    await site.reinstall("host2")
    with monkeypatch.context() as patch:
        patch.setattr("vastskyd.peers.old_managers._LISTEN_S", WireLimits().reconnect_max_s + 1)
        assert "answers at 127.0.0.1" in await site.found("host2", fails=True)
    await site.reinstall("host1")
    await site.found("host1")
    refusal = await site.join("host3", "host1", fails=True)
    assert "`vastskyctl cluster recover --again --dry-run` on host3" in refusal
    assert Role.MANAGER in site.hosts["host3"].local().roles


async def test_disks_that_disable_tls_are_reported(site: Site) -> None:
    await site.create("host1", options="--data-encryption none")
    await site.reinstall("host1")
    await site.found("host1", "--data-encryption tls")
    assert "data encryption stays none" in await site.run("host1", "cluster recover --yes")


async def test_a_new_cluster_points_to_the_old_one(site: Site) -> None:
    await site.create("host1")
    old = (await site.status("host1")).cluster
    await site.reinstall("host1")
    pointer, enrol = "`vastskyctl cluster init --from-disks`", "disk enrol /dev/disk/by-id/host1-0"
    assert pointer in await site.run("host1", "disk list --all", fails=True)
    assert pointer in await site.run("host1", "cluster init --address 127.0.0.1")
    assert pointer in await site.run("host1", "disk list --all")
    assert pointer in await site.run("host1", "cluster recover", fails=True)
    assert f"to keep its volumes: {pointer}" in await site.run("host1", enrol, fails=True)
    leave = f"systemctl stop vastskyd vastsky-etcd && mv {site.root}/host1/state "
    assert leave in await site.found("host1", "--if-not-exists", fails=True)
    await site.reinstall("host1")
    await site.found("host1", "--dry-run")
    assert not site.hosts["host1"].local().node
    await site.found("host1")
    await site.found("host1", fails=True)
    await site.found("host1", "--if-not-exists")
    assert (await site.status("host1")).cluster == old


async def test_disks_of_two_clusters_need_a_choice(site: Site) -> None:
    await site.create("host1")
    await site.create("host2")
    second = (await site.status("host2")).cluster
    await site.reinstall("host1", "host2")
    site.move_disk("host2", "host1")
    assert "no readable disk of a cluster" in await site.found("host2", fails=True)
    await site.run("host2", "cluster init --address 127.0.0.2")
    for options in ("", "--cluster demo"):
        assert f"`--cluster {second}`" in await site.found("host1", options, fails=True)
    assert "its disks belong to" in await site.found("host1", f"--cluster {'0' * 16}", fails=True)
    assert "need --from-disks" in await site.run("host1", "cluster init --cluster x", fails=True)
    await site.found("host1", f"--cluster {second} --peer 127.0.0.2")
    await site.run("host1", "cluster recover --yes")
    status = await site.status("host1")
    assert (status.cluster, status.disks, status.volumes) == (second, 1, 1)


async def test_the_new_ca_replaces_an_unfinished_rotation(site: Site) -> None:
    """Earlier releases leave the CA's files on a former manager."""
    await site.create("host1")
    directory = site.root / "host1/state/ca"
    old = {f"next/{name}": text for name, text in read_files(directory).items()}
    await site.reinstall("host1")
    write_files(directory, old)
    await site.found("host1")
    assert old.keys().isdisjoint(read_files(directory))


async def test_both_sides_report_an_old_manager_that_starts_again(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    def duplicates(status) -> list[str]:
        return [e.message for e in status.worst_problems if e.kind == "cluster-duplicate"]

    monkeypatch.setattr("vastskyd.node.joining.second_cluster.INTERVAL_S", 0.3)
    await site.create("host1", "host2")
    await site.power_off("host1")
    await site.reinstall("host2")
    await site.found("host2")
    await site.run("host2", "cluster recover --yes --allow-missing")
    await site.start("host1")
    for host, other in (("host1", "127.0.0.2"), ("host2", "127.0.0.1")):
        await site.until(host, duplicates)
        assert other in duplicates(await site.status(host))[0]
    await site.stop("host1")
    await site.until("host2", lambda now: not duplicates(now))
