"""A fence agent learns the true power state of a guest, and can switch it off."""

import base64
from http import HTTPStatus

import pytest

from tools.lab.host import LabError
from tools.lab.power import PowerOn, PowerSwitch

OFF = b'{"ResetType": "ForceOff"}'
ON = b'{"ResetType": "On"}'
RESET = "/redfish/v1/Systems/host1/Actions/ComputerSystem.Reset"


class FakeGuest:
    is_running = True

    def kill(self):
        self.is_running = False

    def power_on(self):
        assert not self.is_running
        self.is_running = True


@pytest.fixture
def guests():
    return {"host1": FakeGuest(), "host2": FakeGuest()}


@pytest.fixture
def switch(guests):
    return PowerSwitch(guests, "192.0.2.1")


def ask(switch, method, path, body=b"", **changed):
    login = "{username}:{password}".format_map(switch.agent_options("host1") | changed)
    return switch.answer(method, path, f"Basic {base64.b64encode(login.encode()).decode()}", body)


def test_an_agent_switches_off_only_its_host(switch, guests):
    system = switch.agent_options("host1")["systems_uri"]
    _, before = ask(switch, "GET", system)
    ask(switch, "POST", before["Actions"]["#ComputerSystem.Reset"]["target"], OFF)
    _, after = ask(switch, "GET", system)
    assert (before["PowerState"], after["PowerState"]) == ("On", "Off")
    assert [each.is_running for each in guests.values()] == [False, True]


@pytest.mark.parametrize(
    ("method", "path", "body", "changed", "status"),
    [
        ("POST", RESET, OFF, {"password": "wrong"}, HTTPStatus.UNAUTHORIZED),
        ("POST", RESET.replace("host1", "host9"), OFF, {}, HTTPStatus.NOT_FOUND),
        ("GET", RESET, OFF, {}, HTTPStatus.NOT_FOUND),
        ("POST", RESET, ON, {}, HTTPStatus.BAD_REQUEST),
        ("POST", RESET, b"{", {}, HTTPStatus.BAD_REQUEST),
    ],
)
def test_other_requests_switch_nothing(switch, guests, method, path, body, changed, status):
    assert ask(switch, method, path, body, **changed) == (status, {})
    assert all(each.is_running for each in guests.values())


def power_state(switch):
    return ask(switch, "GET", switch.agent_options("host1")["systems_uri"])[1]["PowerState"]


def test_a_recorded_power_on_waits_for_the_test(switch, guests):
    switch.power_on = PowerOn.RECORD
    ask(switch, "POST", RESET, OFF)
    with pytest.raises(LabError, match="no agent has switched host1 on"):
        switch.boot("host1")
    ask(switch, "POST", RESET, ON)
    assert (power_state(switch), guests["host1"].is_running) == ("On", False)
    switch.boot("host1")
    switch.close()
    assert guests["host1"].is_running
    assert switch.requests == [("host1", "ForceOff"), ("host1", "On")]


def test_a_power_off_cancels_a_recorded_power_on(switch):
    switch.power_on = PowerOn.RECORD
    for body in (OFF, ON, OFF):
        ask(switch, "POST", RESET, body)
    assert (power_state(switch), switch.is_switched_on("host1")) == ("Off", False)


def test_a_power_on_can_boot_the_guest(switch, guests):
    switch.power_on = PowerOn.BOOT
    for body in (OFF, ON, ON):
        ask(switch, "POST", RESET, body)
    switch.close()
    assert guests["host1"].is_running
    guests["host1"].kill()
    assert power_state(switch) == "Off"
