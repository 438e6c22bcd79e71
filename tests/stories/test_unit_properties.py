"""Reading the states of units from systemd's socket gives the same results as systemctl."""

import asyncio
from pathlib import Path

import pytest

from tests.stories.head_fixtures import RELAY, Head, gate
from tests.stories.target_fixtures import on_head, run_on_head
from tests.waiting import HANG_LIMIT_S
from vastskyd.kernel import subprocesses
from vastskyd.model.errors import DeviceError
from vastskyd.services.units import unit_properties
from vastskyd.services.units.polled_units import INVOCATIONS, PolledUnits
from vastskyd.services.units.systemd import Systemd

TASK = "[Service]\nType=oneshot\nRemainAfterExit=yes\n"
UNITS = {
    "9db@a_b-1.service": "[Service]\nExecStart=sleep infinity",
    "empty.service": f"{TASK}ExecStart=true",
    "forked.service": f"{TASK}ExecStart=setsid --fork sleep infinity",
    "skipped.service": f"[Unit]\nConditionPathExists=/none\n{TASK}ExecStart=true",
    "failed.service": f"{TASK}ExecStart=false",
}


@pytest.fixture
def head(tmp_path, monkeypatch):
    monkeypatch.setattr(subprocesses, "run", run_on_head)
    monkeypatch.setattr(unit_properties, "_TIMEOUT_S", HANG_LIMIT_S)
    head = Head(tmp_path)
    yield head
    head.power_off()


async def test_socket_and_systemctl_agree(head):
    names = [*UNITS, "missing.service"]
    for name, text in UNITS.items():
        head.install(name, text)
    head.succeeds(f"systemctl start {' '.join(UNITS)}")
    systemd = Systemd(head.path(RELAY))
    states = await on_head(head, systemd.states(names))
    assert len(set(states.values())) == len(names)
    assert await systemd.peek(names) == states
    assert await systemd.peek(["story.target"]) is None


async def test_next_poll_notices_a_stop_that_hangs(head):
    """The main process and the link to the invocation ID remain, as after a watchdog has fired."""
    unit = "db.service"
    head.install(unit, f"[Service]\nExecStart=sleep infinity\nExecStop={gate(unit)}")
    head.sh(f"systemctl start {unit}")
    polled = PolledUnits(Systemd(head.path(RELAY)), head.path(str(INVOCATIONS)), head.path("/proc"))
    assert (await on_head(head, polled.states([unit])))[unit].running
    with head.closed_gate(unit):
        head.sh(f"systemctl stop --no-block {unit}")
        head.wait_for(f"[ $(systemctl show --value --property SubState {unit}) = stop ]")
        assert not (await on_head(head, polled.states([unit])))[unit].running


@pytest.mark.parametrize("answer", [None, b"", b"REJECTED\r\n", b"OK 1\r\n"])
async def test_missing_answer_gives_no_state(tmp_path, monkeypatch, answer):
    """With None, systemd hangs. Otherwise it closes the connection, as when it is re-executed."""

    async def respond(reader, writer):
        try:
            await (reader.read() if answer is None else reader.readline())
            writer.write(answer or b"")
        finally:
            writer.close()
            closed.set()

    monkeypatch.setattr(unit_properties, "_TIMEOUT_S", 0.05)
    monkeypatch.chdir(tmp_path)
    systemd, closed = Systemd(Path("socket")), asyncio.Event()
    assert await systemd.peek(["db.service"]) is None
    async with await asyncio.start_unix_server(respond, "socket"):
        assert await systemd.peek(["db.service"]) is None
        await closed.wait()


async def test_settings_of_many_units_arrive_among_signals(head):
    """systemd announces each unit that it loads for the query, and unloads afterwards."""
    head.install("db@.service", "[Service]\nUser=%i\nExecStart=sleep infinity")
    users = {f"db@user{number}.service": [f"user{number}"] for number in range(100)}
    found = await Systemd(head.path(RELAY)).settings(list(users))
    assert {name: each.users() for name, each in found.items()} == users


async def test_settings_are_not_guessed_without_systemd(tmp_path):
    with pytest.raises(DeviceError, match=r"db\.service"):
        await Systemd(tmp_path / "absent").settings(["db.service"])
