"""Tests the service with the real polkitd, the installed policy and a local rule.

polkitd runs on a private bus and in its own mount namespace, so that it does not read the machine's
rules.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.terminal_fixtures import PERSON, Terminal
from tests.dbus.fake_cluster import FakeCluster
from tests.dbus.password_dialogue import dialogues_of_nobody
from tests.dbus.private_bus import private_bus
from tests.dbus.somebody_else import NOBODY, call_as_nobody, needs_root, reachable_directory
from tests.requirements import CAP_SYS_ADMIN, require_capability, require_program
from tests.stages import check_packages
from tests.waiting import HANG_LIMIT_S
from vastskyd.cli import polkit_agent
from vastskyd.cli.polkit_agent import PROGRAM as PKTTYAGENT
from vastskyd.dbus.interfaces import DISK, MANAGER, NODE, VOLUME
from vastskyd.dbus.object_paths import BUS_NAME, ROOT, Kind, ObjectRef
from vastskyd.dbus.server import serve
from vastskyd.model.api import requests

PROJECT = Path(__file__).resolve().parents[2]
ACTIONS = PROJECT / "packaging/org.vastsky.vastsky1.policy"
POLKITD = ("/usr/lib/polkit-1/polkitd", "/usr/libexec/polkitd")
DATA, OTHER = (ObjectRef(Kind.VOLUME, name).path for name in ("data", "empty"))
CANDIDATE = ObjectRef(Kind.DISK, "store2:/dev/sdc").path
START_S = HANG_LIMIT_S
# polkit uses fallback agents only in login sessions. This script removes the option.
OUTSIDE_OF_SESSIONS = """#!/bin/bash
[[ ${{@: -1}} = --fallback ]] && exec {} "${{@:1:$#-1}}"
"""
# Lets a user attach and detach one volume, as an administrator could.
RULE = """
polkit.addRule(function(action, subject) {
    if (action.id == "org.vastsky.vastsky1.attach-volume" && subject.user == "nobody"
        && action.lookup("name") == "data")
        return polkit.Result.YES;
    if (action.id == "org.vastsky.vastsky1.manage-nodes" && action.lookup("method") == "Maintain")
        return polkit.Result.YES;
});
"""


@pytest.fixture
def bus_with_polkit() -> Iterator[str]:
    check_packages("polkitd")
    program = next((each for each in POLKITD if os.access(each, os.X_OK)), None)
    if program is None:
        pytest.skip("polkitd is missing: apt install polkitd")
    require_program("busctl", "systemd")
    require_capability(CAP_SYS_ADMIN, "create a mount namespace")
    with reachable_directory() as directory:
        for name in ("etc/rules.d", "share/actions", "share/rules.d"):
            (directory / name).mkdir(parents=True)
        shutil.copy(ACTIONS, directory / "share/actions")
        (directory / "etc/rules.d/50-vastsky.rules").write_text(RULE)
        with private_bus(directory) as address, _polkitd(program, directory, address):
            yield address


def _polkitd(program: str, directory: Path, address: str) -> "Polkitd":
    mounts = "".join(
        f"mount --bind {directory / here} {there} && "
        for here, there in (("etc", "/etc/polkit-1"), ("share", "/usr/share/polkit-1"))
    )
    command = ["unshare", "--mount", "sh", "-c", f"{mounts} exec {program} --no-debug"]
    return Polkitd(command, {"PATH": os.environ["PATH"], "DBUS_SYSTEM_BUS_ADDRESS": address})


class Polkitd:
    """Runs polkitd during the context."""

    def __init__(self, command: list[str], environment: dict[str, str]) -> None:
        self._environment = environment
        self._process = subprocess.Popen(command, env=environment)

    def __enter__(self) -> "Polkitd":
        end_s = time.monotonic() + START_S
        # `busctl status` can fail where no cgroup file system is mounted.
        ask = ["busctl", "introspect", "org.freedesktop.PolicyKit1", "/"]
        while subprocess.run(
            ask, env=self._environment, capture_output=True, check=False
        ).returncode:
            if time.monotonic() > end_s or self._process.poll() is not None:
                self.__exit__()
                pytest.fail("polkitd did not start")
            time.sleep(0.05)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.terminate()
        self._process.wait(HANG_LIMIT_S)


@needs_root
async def test_polkit_rule_allows_one_action_on_one_volume(
    bus_with_polkit: str, cluster: FakeCluster
) -> None:
    server = await serve(cluster, bus_with_polkit)
    try:
        allowed = await call_as_nobody(
            bus_with_polkit,
            [
                (DATA, VOLUME.name, "Attach", ["s", "a{sv}"]),
                (DATA, VOLUME.name, "Detach", ["a{sv}"]),
                (DATA, VOLUME.name, "Delete", ["a{sv}"]),
                (DATA, VOLUME.name, "Scrub", ["a{sv}"]),
            ],
        )
        other = await call_as_nobody(
            bus_with_polkit, [(OTHER, VOLUME.name, "Attach", ["s", "a{sv}"])]
        )
    finally:
        await server.close()
    denied = f"{BUS_NAME}.Error.DeniedCanObtain"
    said = {name.rpartition(".")[2]: answer for name, answer in allowed.items()}
    assert said == {"Attach": "ok", "Detach": "ok", "Delete": denied, "Scrub": denied}
    assert list(other.values()) == [denied]
    changes = cluster.changes()
    assert [type(each) for each in changes] == [requests.AttachVolume, requests.DetachVolume]
    for each in changes:
        assert isinstance(each, requests.ChangeRequest)
        assert each.asked_by == "uid 65534 on m1"


@needs_root
async def test_polkit_rule_allows_maintenance_without_tokens(
    bus_with_polkit: str, cluster: FakeCluster
) -> None:
    server = await serve(cluster, bus_with_polkit)
    calls = [
        (ObjectRef(Kind.NODE, "store2").path, NODE.name, "Maintain", ["a{sv}"]),
        (ROOT, MANAGER.name, "CreateToken", ["as", "a{sv}"]),
    ]
    try:
        answers = await call_as_nobody(bus_with_polkit, calls)
    finally:
        await server.close()
    assert list(answers.values()) == ["ok", f"{BUS_NAME}.Error.DeniedCanObtain"]


@needs_root
async def test_texts_of_password_dialogues(bus_with_polkit: str, cluster: FakeCluster) -> None:
    server = await serve(cluster, bus_with_polkit)
    try:
        asked = await dialogues_of_nobody(
            bus_with_polkit,
            [
                (DATA, VOLUME.name, "Delete", "", [], []),
                (CANDIDATE, DISK.name, "Enrol", "", [], ["wipe"]),
                (DATA, VOLUME.name, "Scrub", "", [], []),
                (ROOT, MANAGER.name, "CreateVolume", "st", ["$(object)", 1], []),
                (ROOT, MANAGER.name, "SetCopiesApart", "s", ["disk"], []),
                (DATA, VOLUME.name, "Attach", "s", ["m1"], []),
            ],
        )
    finally:
        await server.close()
    closed = f"{BUS_NAME}.Error.DeniedDismissed"
    assert [(each.action, each.message, each.error) for each in asked] == [
        ("destroy-data", "destroy data on the volume or disk data", closed),
        ("destroy-data", "destroy data on the volume or disk store2:/dev/sdc", closed),
        ("change-volume", "change or scrub volume data", closed),
        ("create-volume", "create volume $(object)", closed),
        ("change-cluster", "change the cluster's settings", closed),
        ("", "", "ok"),
    ]
    assert [type(each) for each in cluster.changes()] == [requests.AttachVolume]


@needs_root
async def test_vastskyctl_asks_for_the_password_on_the_terminal(
    bus_with_polkit: str, cluster: FakeCluster
) -> None:
    server = await serve(cluster, bus_with_polkit)
    try:
        status, said = await asyncio.to_thread(_delete_on_a_terminal, bus_with_polkit)
    finally:
        await server.close()
    assert "AUTHENTICATING FOR org.vastsky.vastsky1.destroy-data" in said
    assert "Authentication is required to destroy data on the volume or disk data" in said
    assert status == 130
    assert not cluster.changes()


def _delete_on_a_terminal(address: str) -> tuple[int, str]:
    """Deletes a volume, but presses Ctrl-C when asked for the password."""
    with reachable_directory() as directory:
        agent = directory / "pkttyagent"
        agent.write_text(OUTSIDE_OF_SESSIONS.format(PKTTYAGENT))
        agent.chmod(0o755)
        person = PERSON.format(
            agent=str(agent), uid=NOBODY, register_s=START_S, end_s=polkit_agent.END_S
        )
        with Terminal(
            "volume", "delete", "data", "--yes", program=[sys.executable, "-c", person],
            more={"DBUS_SYSTEM_BUS_ADDRESS": address},
        ) as terminal:  # fmt: skip
            terminal.read_until("Password: ")
            terminal.until_silent()
            terminal.write("\x03")
            status = terminal.finish()
            assert terminal.echoes
            return status, terminal.said
