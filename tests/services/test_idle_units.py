"""Units that have no process of their own."""

import pytest
from msgspec.structs import replace

from tests.services.serving_fixtures import ID, ON_HOST, SERVICE, Host, command, properties
from vastskyd.services.units.systemd import unit_state
from vastskyd.services.units.unit_settings import UnitSettings

PLAIN = replace(SERVICE, serving=replace(SERVICE.serving, address=""))
EXITED = properties("ActiveState=active SubState=exited ControlGroup=")
GROUP = EXITED | {"ExecStart": [command("/bin/true")], "Wants": ["db@main.service"]}
COMPOSE = EXITED | {"ExecStart": [command("docker")]}
STOP_HOOK = GROUP | {"ExecStop": [command("/opt/drain")]}
FORKED = COMPOSE | properties("ControlGroup=/system.slice/db.service TasksCurrent=2")


class HostWithUnit(Host):
    def __init__(self, root, shown):
        super().__init__(root)
        self.shown = shown

    async def settings(self, units):
        return dict.fromkeys(units, UnitSettings.of(self.shown))

    async def states(self, units):
        own = {each: unit_state(self.shown) for each in units if each == "db.service"}
        return await super().states(units) | own


@pytest.mark.parametrize(
    ("volume", "shown", "advice"),
    [
        (SERVICE, GROUP, "--unit"),
        (ON_HOST, GROUP, "--unit"),
        (PLAIN, GROUP, "--unit"),
        (SERVICE, COMPOSE, "--host-network"),
        (ON_HOST, COMPOSE, ""),
        (PLAIN, COMPOSE, ""),
        (SERVICE, FORKED, ""),
        (PLAIN, STOP_HOOK, ""),
    ],
)
def test_only_units_that_can_serve_nobody_are_reported(tmp_path, volume, shown, advice):
    host = HostWithUnit(tmp_path, shown)
    idle = host.do("serve", volume)
    assert advice in idle if advice else not idle
    status = host.do("status", ID)
    assert (status.idle, status.ready, status.stopped) == (idle, True, False)


@pytest.mark.parametrize(
    ("shown", "member"),
    [
        ("db@main.service", "db@main"),
        ("db.socket", "db.socket"),
        ("dump.timer", "dump.timer"),
    ],
)
def test_a_running_member_excuses_a_group_only_without_an_address(tmp_path, shown, member):
    host = HostWithUnit(tmp_path, GROUP | {"Wants": [shown]})
    host.running.add(member)
    assert not host.do("serve", PLAIN)
    assert host.do("serve", ON_HOST)


@pytest.mark.parametrize(("table", "state"), [("tcp", "0A"), ("udp", "07")])
def test_another_program_or_the_kernel_may_listen_in_the_namespace(tmp_path, table, state):
    (tmp_path / "proc/1/net").mkdir(parents=True)
    (tmp_path / "proc/1/net" / table).write_text(f"0: 00000000:1538 00000000:0000 {state}\n")
    assert not HostWithUnit(tmp_path, COMPOSE).do("serve", SERVICE)


def test_a_fenced_head_lets_a_killed_unit_stop_its_containers(tmp_path):
    host = HostWithUnit(tmp_path, COMPOSE)
    host.do("serve", ON_HOST)
    for phase, is_killed in (("stop-post", True), ("stop", True), ("stop-post", False)):
        host.shown = properties(f"LoadState=loaded ActiveState=deactivating SubState={phase}")
        host.do("disconnect", ID)
        assert ("kill db" in host.log) == is_killed
