"""Tests the conventions of fence agents with Debian's agents, and their units with scripts."""

import asyncio
import os
import time
from pathlib import Path

import pytest

from tests.kernel.fence_fixtures import host, until
from vastskyd.kernel.fence import agents as fence_agents
from vastskyd.kernel.fence import options as fence_options
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.errors import DeviceError, InvalidError

__all__ = ["host"]

SECRET = "s3cr'et\\ \"é"
LOGIN = {"ip": "127.0.0.1", "username": "admin", "password": SECRET}
HANG = 'echo $$ >"$0.new"; mv "$0.new" "$0.pid"; exec sleep 60'


def is_running(pid_file: Path) -> bool:
    try:
        return ") Z" not in Path(f"/proc/{int(pid_file.read_text())}/stat").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False


async def test_a_stock_agent_switches_off_and_on(host, tmp_path):
    power = tmp_path / "power"
    power.write_text("on")
    device = host.stock("fence_dummy", status_file=str(power))
    await host.agents.check(device)
    assert await host.agents.is_on(device, 60)
    await host.agents.power_off(device, 60)
    assert power.read_text() == "off"
    assert not await host.agents.is_on(device, 60)
    await host.agents.begin_power_on(device)
    await until(lambda: power.read_text() == "on")


@pytest.mark.parametrize("name", [" a ", '"a"', '"', "#a=b\\1é"])
async def test_a_value_reaches_the_agent_intact(host, tmp_path, name):
    host.stock("fence_dummy")
    device = host.fake(f"cd {tmp_path}; exec ./fence_dummy", status_file=name)
    (tmp_path / name).write_text("on")
    assert await host.agents.is_on(device, 60)


async def test_a_device_without_a_valid_state_confirms_nothing(host, tmp_path):
    (tmp_path / "power").write_text("unknown")
    device = host.stock("fence_dummy", status_file=f"{tmp_path}/power")
    with pytest.raises(DeviceError, match="on host1 failed with status 1: Failed: Unable to obt"):
        await host.agents.power_off(device, 60)


@pytest.mark.parametrize(
    ("agent", "options"),
    [
        ("fence_ipmilan", {"ipaddr": "127.0.0.1", "login": "a", "passwd": SECRET, "lanplus": "1"}),
        ("fence_redfish", LOGIN | {"systems-uri": "/redfish/v1/Systems/1", "ssl_insecure": "yes"}),
        ("fence_virsh", {"ip": "::1", "username": "a", "plug": "b", "identity_file": __file__}),
        ("fence_apc_snmp", {"ip": "127.0.0.1", "plug": "1", "community": SECRET}),
    ],
)
async def test_usual_options_are_accepted(host, agent, options):
    await host.agents.check(host.stock(agent, **options))


@pytest.mark.parametrize(
    ("agent", "options", "message"),
    [
        ("fence_heuristics_ping", {}, "cannot switch a host off and on"),
        ("fence_ifmib", {}, "cannot switch a host off and on"),
        ("fence_redfish", LOGIN | {"pasword": SECRET}, "has no option pasword"),
        ("fence_redfish", LOGIN | {"passwd": SECRET}, "password and passwd are the same option"),
        ("fence_redfish", LOGIN | {"ssl_insecure": "0"}, "ssl_insecure is a flag"),
        ("fence_redfish", {"username": "a", "password": SECRET}, "enter fence address"),
        ("fence_ipmilan", LOGIN | {"privlvl": "root"}, "valid choice for --privlvl"),
        ("fence_virsh", LOGIN, "also needs plug$"),
        ("fence_virsh", LOGIN | {"plug": "b", "cmd-prompt": SECRET}, "'cmd-prompt=<"),
    ],
)
async def test_mistakes_are_refused_at_set_up(host, agent, options, message):
    with pytest.raises(InvalidError, match=message) as raised:
        await host.agents.check(host.stock(agent, **options))
    assert raised.value.hint
    assert "s3cr" not in raised.value.message


@pytest.mark.parametrize(
    "line",
    [
        "action=status", "help=1", "version=1", "missing-as-off=1", "method=cycle", "delay=5",
        "disable_timeout=1", "verbose=1", "debug_file=log", "password_script=true", "plug=",
        "ipmitool_path=true", "ssh_options=-4", "ip=127.0.0.1 -4", "username=-4",
        "password=a\nhelp=1", "password=" + "é" * 11,
    ],
)  # fmt: skip
async def test_no_agent_starts_with_an_unsafe_option(host, line):
    host.script("fence_ipmilan", "exit 0")
    device = FenceDevice(agent="fence_ipmilan", options=dict([line.split("=", 1)]))
    with pytest.raises(InvalidError):
        await host.agents.check(device)
    with pytest.raises(DeviceError):
        await host.agents.power_off(device, 60)
    assert not host.unit_arguments()


@pytest.mark.parametrize(
    ("agent", "option"),
    [("fence_ipmilan", "hexadecimal-kg"), ("fence_vmware", "password"), ("fence_vmware", "passwd")],
)
async def test_a_visible_secret_is_refused_at_set_up_but_not_in_a_takeover(host, agent, option):
    host.script(agent, "exit 0")
    device = FenceDevice(agent=agent, options={option: "c0ffee"})
    with pytest.raises(InvalidError, match="could read it with ps"):
        await host.agents.check(device)
    assert not host.unit_arguments()
    await host.agents.power_off(device, 60)


async def test_an_agent_that_only_acknowledges_is_not_started(host):
    host.script("fence_ack_manual", "exit 0")
    with pytest.raises(InvalidError, match="cannot switch a host off"):
        await host.agents.check(FenceDevice(agent="fence_ack_manual"))
    assert not host.unit_arguments()


@pytest.mark.parametrize(
    ("agent", "package"), [("fence_idrac", "ipmilan"), ("fence_apc_snmp", "apc-snmp")]
)
async def test_a_missing_agent_names_its_package(host, agent, package):
    with pytest.raises(InvalidError, match=f"{agent} is not installed on host1") as raised:
        await host.agents.check(FenceDevice(agent=agent))
    assert f" fence-agents-{package} " in raised.value.hint


async def test_a_usage_error_is_not_a_power_state(host):
    with pytest.raises(DeviceError, match="status 2: bad arguments"):
        await host.agents.is_on(host.fake("echo bad arguments >&2; exit 2"), 60)


@pytest.mark.parametrize("script", ["exit 1", "echo Status: OFF; exit 2", "kill $$", "kill 0"])
async def test_only_status_0_of_the_agent_confirms(host, script):
    with pytest.raises(DeviceError):
        await host.agents.power_off(host.fake(f"echo Success: Powered OFF; {script}"), 60)


async def test_a_timeout_is_punctual_and_stops_the_unit(host, tmp_path):
    begun = time.monotonic()
    with pytest.raises(DeviceError, match="did not finish within 2 s"):
        await host.agents.power_off(host.fake(HANG), 2)
    assert time.monotonic() - begun < 2.9
    assert "--property=RuntimeMaxSec=3" in host.unit_arguments()
    await until(lambda: asyncio.all_tasks() == {asyncio.current_task()})
    await until(lambda: not is_running(tmp_path / "fence_fake.pid"))


async def test_a_cancellation_stops_the_unit(host, tmp_path):
    task = asyncio.create_task(host.agents.power_off(host.fake(HANG), 60))
    await until(lambda: is_running(tmp_path / "fence_fake.pid"))
    task.cancel()
    await until(lambda: asyncio.all_tasks() == {asyncio.current_task()})
    await until(lambda: not is_running(tmp_path / "fence_fake.pid"))
    assert task.cancelled()


async def test_a_power_on_outlives_its_caller(host, tmp_path):
    os.mkfifo(tmp_path / "go")
    script = f"cd {tmp_path}; read -t 30 <>go; echo a; echo b >&2; cat >new; mv new input"
    with (tmp_path / "go").open("r+b", buffering=0) as go:
        await host.agents.begin_power_on(host.fake(script, plug="7"))
        assert not (tmp_path / "input").exists()
        go.write(b"\n")
        await until((tmp_path / "input").exists)
    assert (tmp_path / "input").read_text() == "plug=7\naction=on\n"
    assert "--wait" not in host.unit_arguments()
    limit = f"--property=RuntimeMaxSec={fence_agents.POWER_ON_TIMEOUT_S + 1:.0f}"
    assert {"--service-type=forking", "--collect", limit} <= set(host.unit_arguments())


async def test_a_unit_that_cannot_start_is_an_error(host):
    host.script("systemd-run", "echo Failed to connect to bus >&2; exit 1")
    with pytest.raises(DeviceError, match="cannot be started on host1: Failed to connect"):
        await host.agents.begin_power_on(host.fake("exit 0"))
    with pytest.raises(DeviceError, match="without a result: Failed to connect"):
        await host.agents.power_off(host.fake("exit 0"), 60)


async def test_options_reach_neither_the_unit_nor_an_error(host, tmp_path):
    device = host.fake('env >"$0.env"; grep password >&2; exit 1', **LOGIN)
    with pytest.raises(DeviceError, match=r"status 1: password=<password>$"):
        await host.agents.is_on(device, 60)
    arguments = host.unit_arguments()
    assert "s3cr" not in "".join(arguments) + (tmp_path / "fence_fake.env").read_text()
    properties = ("LimitCORE=0", "InaccessiblePaths=-/run/systemd/journal", "LogLevelMax=warning")
    assert {f"--property={each}" for each in properties} <= set(arguments)


async def test_the_message_of_a_verbose_agent_is_bounded(host):
    with pytest.raises(DeviceError) as raised:
        await host.agents.is_on(host.fake(r"printf '\e%0900000d' 0 >&2; exit 1"), 60)
    assert len(raised.value.message) < 500
    assert raised.value.message.isprintable()


@pytest.mark.parametrize("spell", [str, repr, lambda value: repr(value.encode())])
def test_quoted_secrets_are_redacted(spell):
    assert "s3cr" not in fence_options.redacted(f"-P{spell(SECRET)}", LOGIN)


def test_short_values_leave_a_message_readable():
    options = {"plug": "11", "lanplus": "1", "ip": "pdu"}
    text = fence_options.redacted("pdu: Errno 111 for plug 11 after 1 attempt", options)
    assert text == "<ip>: Errno 111 for plug <plug> after 1 attempt"
