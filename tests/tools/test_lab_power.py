"""A fence agent learns the true power state of a guest, and can switch it off."""

import base64
from http import HTTPStatus

import pytest

from tools.lab.power import PowerSwitch

OFF = b'{"ResetType": "ForceOff"}'
RESET = "/redfish/v1/Systems/host1/Actions/ComputerSystem.Reset"


class FakeGuest:
    is_running = True

    def kill(self):
        self.is_running = False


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
        ("POST", RESET, b'{"ResetType": "On"}', {}, HTTPStatus.BAD_REQUEST),
        ("POST", RESET, b"{", {}, HTTPStatus.BAD_REQUEST),
    ],
)
def test_other_requests_switch_nothing(switch, guests, method, path, body, changed, status):
    assert ask(switch, method, path, body, **changed) == (status, {})
    assert all(each.is_running for each in guests.values())
