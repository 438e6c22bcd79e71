"""What a standby head finds to be missing."""

from tests.contract.world import NOT_INSTALLED, World
from vastskyd.model.cluster.serving import Mount, NfsNetwork, Serving, Share
from vastskyd.model.state.needs import Need, NeedKind, Unmet, service_needs


async def test_only_what_is_not_installed_is_unmet(world: World) -> None:
    export = {"initiators": (), "user": "", "secret": "", "address": "192.0.2.10/24"}
    mounted = Serving(
        **export,
        mount=Mount(created=True, owner="daemon"),
        units=("systemd-journald.service", "modprobe@loop.service"),
        share=Share(nfs=(NfsNetwork(network="192.0.2.0/24"),)),
    )
    present = [*service_needs(mounted), *service_needs(Serving(**export))]
    absent = [Need(kind=k, name=NOT_INSTALLED) for k in NeedKind if k is not NeedKind.NETWORK]
    target = world.kernel.volume_target
    assert await target.unmet([]) == []
    assert set(await target.unmet(absent + present)) == {Unmet(need=each) for each in absent}
