"""A client that still mounts a former share cannot reach the next one at that address."""

import pytest

from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.releases import run_previous
from tests.sim.shapes import simulate, simulated
from tests.sim.shares import ADDRESS, LAN, new_share, served, share_view
from vastskyd.model.api import requests
from vastskyd.model.errors import AddressInUseError, ConflictError, InvalidError

OTHER = "192.0.2.11/24"


@simulated(lambda: SimCluster(1, TOGETHER))
async def test_a_share_keeps_its_path_and_its_own_file_handles(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="n2"))
    first = served(cluster, "n2").serving.share
    assert (first.path, first.fsid) == ("/docs", cluster.state_of("docs").id)
    await cluster.ask(requests.RenameVolume(volume="docs", name="old"))
    assert (await share_view(cluster, "old")).nfs_source == "192.0.2.10:/docs"
    await cluster.do(requests.DeleteShare(volume="old"))
    await cluster.do(new_share(head="n2"))
    assert served(cluster, "n2").serving.share.fsid != first.fsid
    with pytest.raises(InvalidError, match="cannot be the path"):
        await cluster.ask(requests.SetShare(volume="docs", path="/a/../b"))
    await cluster.do(requests.SetShare(volume="docs", path="/srv/docs/"))
    assert served(cluster, "n2").serving.share.path == "/srv/docs"


@simulated(lambda: SimCluster(1, TOGETHER))
async def test_an_export_at_the_root_does_not_take_a_former_address(cluster: SimCluster) -> None:
    async def is_refused(request: requests.ChangeRequest) -> None:
        with pytest.raises(AddressInUseError, match="another share has served NFS"):
            await cluster.ask(request)

    await cluster.do(new_share(path="/"))
    assert (await share_view(cluster)).nfs_source == "192.0.2.10:/"
    for address in (OTHER, ADDRESS):  # its own former address is no obstacle
        await cluster.do(requests.SetShare(volume="docs", address=address))
    await cluster.do(requests.DetachVolume(volume="docs"))
    await cluster.do(requests.DeleteShare(volume="docs"))
    await is_refused(new_share("next", path="/"))
    await cluster.do(new_share("next", path="/", address="192.0.2.12/24", nfs=()))
    await is_refused(requests.SetShare(volume="next", address=ADDRESS, nfs=(LAN,)))
    await cluster.do(requests.SetShare(volume="next", address=ADDRESS))
    await is_refused(requests.SetShare(volume="next", nfs=(LAN,)))
    await cluster.do(requests.SetShare(volume="next", nfs=(LAN,), path="/next"))
    await is_refused(requests.SetShare(volume="next", path="/"))
    await cluster.do(requests.SetShare(volume="next", path="/", force_address=True))
    await cluster.do(requests.SetShare(volume="next", smb=False))


def test_a_share_is_exported_at_the_root_while_a_head_knows_no_path(monkeypatch) -> None:
    async def body(cluster: SimCluster) -> None:
        with pytest.raises(ConflictError, match="needs that release on n3"):
            await cluster.ask(new_share(path="/docs"))
        assert "exported at / instead" in "".join((await cluster.ask(new_share())).warnings)
        assert (await share_view(cluster)).nfs_source == "192.0.2.10:/"

    run_previous(monkeypatch, {"n3"})
    simulate(body, lambda: SimCluster(1, TOGETHER))


def test_a_former_address_is_not_refused_while_nothing_could_override_that(monkeypatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_share())
        await cluster.do(requests.DeleteShare(volume="docs"))
        with pytest.raises(AddressInUseError):
            await cluster.ask(new_share("next", check_address=True))
        assert "has served NFS" in "".join((await cluster.ask(new_share("next"))).warnings)

    run_previous(monkeypatch, {"n3"})
    simulate(body, lambda: SimCluster(1, TOGETHER))
