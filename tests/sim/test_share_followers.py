"""The followers of a share are its further exports: `old` is served with `docs`."""

import asyncio
import re

import pytest

from tests.sim import backups
from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.groups import until_hint
from tests.sim.fixtures.moves import FIRST, NETWORK, SOURCE, STANDBY, ctl, must, three_hosts
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.fixtures.releases import run_previous
from tests.sim.served import ADDRESS, UNIT, kernel_of, steps_on
from tests.sim.shapes import simulate, simulated
from tests.sim.shares import add_user, new_share, served, share_view
from vastskyd.manager.features.shares.recovery import recover_share
from vastskyd.manager.state.extension import Evidence
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget

DOCS = f"share create docs 32M --address {ADDRESS} --nfs {NETWORK} --head {SOURCE} {STANDBY}"
OLD = "share create old 32M --follow docs --path /srv/old --nfs 198.51.100.0/24,ro --smb"


@pytest.fixture
def interruptions(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Lists the heads on which the servers of `docs` were stopped."""
    stop, stopped = FakeVolumeTarget._stop_units, []

    async def watched(target, steps) -> None:
        served = target._kernel.served.values()
        if any(e.serving.address and target._kernel.steps[e.volume] is steps for e in served):
            stopped.append(target._door.host)
        await stop(target, steps)

    monkeypatch.setattr(FakeVolumeTarget, "_stop_units", watched)
    return stopped


async def shares(cluster: SimCluster) -> None:
    await must(cluster, DOCS)
    await must(cluster, OLD)


def exported(cluster: SimCluster, head: str, name: str = "docs") -> dict[str, str] | None:
    """Returns the paths of the further exports; None if clients do not reach the head."""
    main = served(cluster, head, name)
    if main is None or not (main.serving.address and steps_on(cluster, head, name).may_answer):
        return None
    return {each.name: share.path for each, share in main.exports}


async def until_served(cluster: SimCluster, head: str) -> None:
    """No client may ever reach a server that lacks the export."""

    def is_served() -> bool:
        found = exported(cluster, head)
        assert found != {}
        return found is not None

    await cluster.until(f"{head} serves both", 120, is_served)


async def until_state(cluster: SimCluster, name: str, state: str) -> None:
    async def is_reached() -> bool:
        return (await share_view(cluster, name)).state == state

    await cluster.until(f"{name} is {state}", 120, is_reached)


def test_exports_come_and_go_without_an_interruption(interruptions: list[str]) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await must(cluster, DOCS)
        output = await must(cluster, OLD)
        assert exported(cluster, SOURCE) == {"old": "/srv/old"}
        for line in ("served with docs", "192.0.2.10:/srv/old /mnt", "share user add docs USER"):
            assert line in output
        await cluster.do(add_user())  # although only the follower has SMB
        old, docs = await share_view(cluster, "old"), await share_view(cluster)
        assert (old.follows, docs.followers, old.address) == ("docs", ("old",), ADDRESS)
        assert (old.users, old.head, old.smb_source) == (docs.users, SOURCE, "//192.0.2.10/old")

        await must(cluster, "volume create home 32M")
        await cluster.attach("home", FIRST)
        await cluster.detach("home")
        await must(cluster, "share adopt home --follow docs --smb")
        await must(cluster, "share set old --path /srv")
        assert exported(cluster, SOURCE) == {"old": "/srv", "home": "/home"}
        await must(cluster, "volume rename old archive")
        await must(cluster, "volume grow archive 64M")
        await must(cluster, "share delete home --yes")
        assert exported(cluster, SOURCE) == {"archive": "/srv"}
        await must(cluster, "share delete archive --keep-volume --yes")
        await cluster.until("it is unmounted", 30, lambda: not served(cluster, SOURCE, "archive"))
        assert (exported(cluster, SOURCE), interruptions) == ({}, [])
        assert not (await cluster.volume("archive")).follows

    simulate(scenario, three_hosts)


REFUSED = {
    "share create new 32M --follow docs --smb --path /srv/old": "overlaps the path /srv/old of",
    "share create srv 32M --follow docs --smb": "the path /srv of share srv overlaps",
    "share create new 32M --follow docs --smb --path /docs/new": "overlaps the path /docs",
    "share create new 32M --follow docs --smb --path /": "cannot be exported at /",
    "share create OLD 32M --follow docs --smb": "SMB ignores case",
    "share create new 32M --follow docs --smb --address 192.0.2.11/24": "has no address",
    "share create new 32M --follow docs --smb --no-standby": "has no address",
    "share create new 32M --follow docs --time-machine": "has no address",
    "share create new 32M --follow docs --nfs 2001:db8::/64": "cannot reach the IPv4 address",
    "share create new 32M --follow old --smb": "use --follow docs",
    "share create new 32M --follow root --smb": "share set root --path /root",
    "share create new 32M --smb": "or --follow SHARE",
    "share set old --path /docs": "overlaps the path /docs of share docs",
    "share set docs --path /srv": "overlaps the path /srv of share docs",
    "share set docs --path /": "a share with followers needs a path",
    "share set old --gateway 192.0.2.1": "has no address",
    f"share set old --unit {UNIT}": "heads, units, domain",
    "share user remove old alice --yes": "name docs instead",
    "share delete docs --yes": "share docs also serves old",
    "share delete docs --keep-volume --yes": "share delete old --keep-volume",
    "volume set old --no-follow": "share delete old --keep-volume",
    "volume set old --follow root": "a share that root does not serve",
    "volume rename old DOCS": "SMB ignores case",
}


@simulated(three_hosts)
async def test_a_refusal_changes_nothing(cluster: SimCluster) -> None:
    await shares(cluster)
    await must(cluster, f"share create root 32M --address 192.0.2.12/24 --nfs {NETWORK} --path /")
    await asyncio.sleep(20)
    before = dict(cluster.state().volumes)
    for command, message in REFUSED.items():
        result = await ctl(cluster, command)
        assert result.code, command
        assert message in " ".join(result.output.split()), command
    assert cluster.state().volumes == before


@simulated(three_hosts)
async def test_the_servers_start_only_with_all_exports(cluster: SimCluster) -> None:
    await shares(cluster)
    await asyncio.gather(must(cluster, f"volume move docs {FIRST}"), until_served(cluster, FIRST))
    damaged = [kernel_of(cluster, each).needs_fsck for each in cluster.heads]
    for each in damaged:
        each.add(cluster.state_of("old").id)
    cluster.world.power_cut(FIRST)
    await until_state(cluster, "docs", "failed")
    docs = await share_view(cluster)
    assert docs.message == "its servers wait for share old: the file system needs repair"
    assert exported(cluster, docs.head) is None
    assert "share delete old --keep-volume" in str((await cluster.status()).worst_problems)
    for each in damaged:
        each.clear()
    await until_served(cluster, docs.head)
    await until_state(cluster, "old", "serving")


@pytest.mark.parametrize("fault", ["damaged", "unavailable"])
@simulated(three_hosts)
async def test_status_says_how_to_serve_the_other_exports(cluster: SimCluster, fault: str) -> None:
    await must(cluster, DOCS)
    await must(cluster, f"volume create old 32M --copies 1 --near {SOURCE} --follow docs")
    await must(cluster, f"share adopt old --follow docs --nfs {NETWORK}")
    head = FIRST if fault == "unavailable" else SOURCE
    kernel_of(cluster, SOURCE).needs_fsck.add(cluster.state_of("old").id)
    if fault == "damaged":
        await must(cluster, "volume detach docs")
        await ctl(cluster, f"volume attach docs {SOURCE} --no-wait")
    else:
        cluster.world.power_cut(SOURCE)
    hint = await until_hint(cluster, f"volume docs does not run on {head}: volume old")
    assert exported(cluster, head) is None
    (command,) = re.findall(r"`vastskyctl (share [^`]*)`", hint)
    await must(cluster, command)
    await cluster.until("the others are served", 30, lambda: exported(cluster, head) == {})


def test_an_export_that_cannot_grow_is_served(interruptions: list[str]) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await shares(cluster)
        kernel_of(cluster, FIRST).cannot_grow.add(cluster.state_of("old").id)
        cluster.world.power_cut(SOURCE)
        await until_served(cluster, FIRST)
        await until_state(cluster, "docs", "serving")
        assert (await share_view(cluster, "old")).message == "cannot grow the file system"
        assert "could not start" not in (await ctl(cluster, "share set old --path /new")).output
        await asyncio.sleep(10)
        assert exported(cluster, FIRST) == {"old": "/new"}
        kernel_of(cluster, FIRST).cannot_grow.clear()
        await until_state(cluster, "old", "serving")
        assert FIRST not in interruptions

    simulate(scenario, three_hosts)


def test_a_new_export_that_fails_delays_no_other_change(interruptions: list[str]) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await shares(cluster)
        await must(cluster, f"volume create bad 32M --attach {SOURCE}")
        kernel_of(cluster, SOURCE).needs_fsck.add(cluster.state_of("bad").id)
        result = await ctl(cluster, "share adopt bad --follow docs --smb")
        assert "docs could not start after a failover" in " ".join(result.output.split())
        await must(cluster, "share set docs --nfs 192.0.2.7")
        await must(cluster, "share set old --no-smb")
        main = served(cluster, SOURCE)
        assert main.serving.share.nfs[0].network == "192.0.2.7/32"
        assert [(each.name, share.smb) for each, share in main.exports] == [("old", False)]
        await asyncio.sleep(300)
        assert (exported(cluster, SOURCE), interruptions) == ({"old": "/srv/old"}, [])

    simulate(scenario, three_hosts)


@simulated(three_hosts)
async def test_access_to_a_failed_export_can_be_revoked(cluster: SimCluster) -> None:
    await must(cluster, DOCS)
    await must(cluster, f"share create old 32M --follow docs --nfs {NETWORK}")
    kernel_of(cluster, SOURCE).needs_fsck.add(cluster.state_of("old").id)
    assert (await ctl(cluster, "share set old --nfs 192.0.2.7 --smb")).code
    await asyncio.sleep(5)
    ((_, share),) = served(cluster, SOURCE).exports
    assert [each.network for each in share.nfs] == ["192.0.2.7/32"]
    assert not share.smb  # its mount is not synchronous


@simulated(three_hosts)
async def test_a_failed_export_gets_no_nfs(cluster: SimCluster) -> None:
    """Its steps may have found entries that NFS clients must not reach."""
    await must(cluster, DOCS)
    await must(cluster, "share create old 32M --follow docs --smb")
    kernel_of(cluster, SOURCE).needs_fsck.add(cluster.state_of("old").id)
    assert (await ctl(cluster, f"share set old --nfs {NETWORK}")).code
    await asyncio.sleep(5)
    assert [share.nfs for _, share in served(cluster, SOURCE).exports] == [()]


def test_an_export_stays_synchronous_until_smb_has_left(monkeypatch: pytest.MonkeyPatch) -> None:
    serve, calls = FakeVolumeTarget.serve, []

    async def recorded(target, volume) -> str:
        calls.append(f"+{volume.name}")
        idle = await serve(target, volume)
        calls.append(f"-{volume.name}")
        return idle

    async def scenario(cluster: SimCluster) -> None:
        await shares(cluster)
        monkeypatch.setattr(FakeVolumeTarget, "serve", recorded)
        await must(cluster, "share set old --no-smb")
        assert calls == ["+docs", "-docs", "+old", "-old"]

    simulate(scenario, three_hosts)


def test_a_share_runs_units_beside_its_exports(interruptions: list[str]) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await shares(cluster)
        assert "does not allow" in (await ctl(cluster, "share set docs --unit x.service")).output
        assert UNIT in await must(cluster, f"share set docs --unit {UNIT}")
        await must(cluster, "volume serve docs --pause")
        assert "is paused" in (await ctl(cluster, "share set docs --path /other")).output
        await must(cluster, "share create new 32M --follow docs --smb")
        await must(cluster, "volume serve docs --resume")
        await must(cluster, "share delete new --yes")
        assert not interruptions
        cluster.world.power_cut(SOURCE)
        await until_served(cluster, FIRST)
        assert served(cluster, FIRST).serving.units == (UNIT,)
        await must(cluster, "share set docs --no-units")
        assert not served(cluster, FIRST).serving.units

    simulate(scenario, three_hosts)


@simulated(three_hosts)
async def test_an_export_of_a_stopped_share_starts_with_it(cluster: SimCluster) -> None:
    await must(cluster, DOCS)
    await must(cluster, "volume detach docs")
    assert "starts when docs is attached" in await must(cluster, OLD)
    assert "volume attach docs" in await must(cluster, "share show old")
    await asyncio.gather(must(cluster, f"volume attach docs {FIRST}"), until_served(cluster, FIRST))
    await must(cluster, "volume detach docs")
    await must(cluster, "share delete old --yes")
    await must(cluster, "share delete docs --yes")
    assert not cluster.state().volumes


def test_exports_survive_a_restart_and_the_loss_of_the_database(interruptions: list[str]) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await cluster.do(new_share(head="n2"))
        await cluster.do(new_share("old", address="", follow="docs"))
        await cluster.do(add_user())
        await asyncio.sleep(RECORDED_S)
        cluster.world.kill_daemon("n2", down_s=1)
        await asyncio.sleep(20)
        before = await lose(cluster)
        await recover(cluster)
        await until_state(cluster, "old", "serving")
        old = cluster.state_of("old")
        assert old.serving == before.volumes[old.id].serving
        assert (exported(cluster, "n2"), interruptions) == ({"old": "/old"}, [])
        # Users whose passwords may have been changed must not reach the export either.
        docs, notes = recover_share(cluster.state_of("docs"), Evidence(None, None, True))
        assert not docs.serving.share.users
        assert "alice (uid" in notes[-1]

    simulate(scenario, lambda: SimCluster(1, TOGETHER))


@backups.simulated()
async def test_a_restored_group_is_served_again(cluster: SimCluster) -> None:
    await backups.add_target(cluster)
    await cluster.do(new_share(thin=True))
    await cluster.do(new_share("old", address="", follow="docs", thin=True))
    await must(cluster, "backup create docs")
    await must(cluster, "backup restore docs r")
    before = cluster.state_of("old").serving

    await must(cluster, "volume detach docs")
    await must(cluster, "volume replace docs r")
    await must(cluster, f"volume attach docs {cluster.heads[0]}")
    await until_served(cluster, cluster.heads[0])
    assert cluster.state_of("old").serving.share.fsid == before.share.fsid

    output = await must(cluster, "backup restore docs copy")
    for name in ("old", "docs"):
        await must(cluster, f"share delete {name} --yes")
    for line in output.splitlines():
        if line.strip().startswith("vastskyctl share "):
            await must(cluster, line.strip().removeprefix("vastskyctl "))
    assert exported(cluster, (await share_view(cluster, "copy")).head, "copy") == {
        "copy-old": "/old"
    }


def test_an_export_waits_for_the_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await cluster.do(new_share())
        with pytest.raises(ConflictError, match="needs that release on n3"):
            await cluster.ask(new_share("old", address="", follow="docs"))
        await cluster.do(requests.CreateVolume(name="old", size_bytes=16 << 20, follow="docs"))
        await cluster.until("it is attached", 30, lambda: cluster.attached_on("old"))
        with pytest.raises(ConflictError, match="needs that release on n3"):
            await cluster.ask(requests.ShareVolume(volume="old", address="", smb=True))

    run_previous(monkeypatch, {"n3"})
    simulate(scenario, lambda: SimCluster(1, TOGETHER))
