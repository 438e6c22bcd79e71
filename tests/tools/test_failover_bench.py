"""The failover benchmark counts only real writes, and derives its figures from them correctly."""

import socket
import tempfile
import threading
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tools.bench.cpu import describe_cpu, parse_cpu
from tools.bench.failover import pacemaker_config, responder
from tools.bench.failover.clients import Client
from tools.bench.failover.layouts import LAYOUTS, FileSystem
from tools.bench.failover.pacemaker import Status, parse_status
from tools.bench.failover.responder import record
from tools.bench.failover.results import (
    Recovery,
    Result,
    Write,
    comparison_lines,
    lost_records,
    recovery,
)

LAYOUT = LAYOUTS["leader"]
FILE_SYSTEMS = [FileSystem(number) for number in range(16)]
STATUS = """\
<pacemaker-result>
  <summary><current_dc present="true" name="host3"/></summary>
  <nodes>
    <node name="host1" online="false" pending="false"/>
    <node name="host2" online="true" pending="false"/>
    <node name="host3" online="true" pending="true"/>
  </nodes>
  <resources>
    <resource id="fence-host1" role="Started"><node name="host3"/></resource>
    <clone id="replicas-fs0">
      <resource id="drbd-fs0" role="Promoted"><node name="host2"/></resource>
      <resource id="drbd-fs0" role="Stopped"/>
    </clone>
    <group id="service-fs0">
      <resource id="mount-fs0" role="Started"><node name="host2"/></resource>
      <resource id="address-fs0" role="Stopped"/>
    </group>
  </resources>
  <failures>
    <failure op_key="address-fs0_start_0" node="host2" exitstatus="error" status="Timed Out"/>
  </failures>
  <fence_history>
    <fence_event target="host1" status="success"/><fence_event target="host2" status="failed"/>
  </fence_history>
</pacemaker-result>
"""


def test_recovery_ends_with_the_first_write_on_the_new_host():
    quick = [Write("old", 100, 100.5), Write("old", 102, 102.5), Write("new", 103, 106)]
    slow = [Write("old", 10, 90), Write("new", 104, 111), Write("new", 112, 113)]
    assert recovery([quick, slow], "new", 101) == Recovery(first_s=5, last_s=10, longest_write_s=7)


@pytest.mark.parametrize("writes", [[], [Write("old", 5, 6)], [Write("new", 1, 2)]])
def test_recovery_needs_a_later_write_of_every_client_on_the_new_host(writes):
    assert recovery([[Write("new", 4, 5)], writes], "new", 3) is None


def test_missing_foreign_and_truncated_records_are_lost():
    content = record("fs0", 0) + bytes(64) + record("fs1", 2) + record("fs0", 3)
    assert lost_records("fs0", 5, content) == [1, 2, 4]
    assert lost_records("fs0", 1, content) == []


def test_ratios_are_taken_within_each_round():
    def results(*seconds):
        return [Result(Recovery(each, 1, 1), Recovery(1, 1, 1), 1) for each in seconds]

    lines = comparison_lines({"theirs": results(10, 20, 40), "ours": results(20, 10, 10)})
    assert lines[:3] == [
        "power cut, seconds until the first accepts a write",
        "    theirs: 20.0 (10.0 to 40.0)",
        "    ours: 10.0 (10.0 to 20.0), 0.50 (0.25 to 2.00) of theirs",
    ]


def test_cpu_time_includes_services_that_have_started_meanwhile():
    before = parse_cpu("init.scope/cpu.stat:usage_usec 1000000\n")
    after = parse_cpu(
        "init.scope/cpu.stat:usage_usec 1500000\n"
        "system.slice/dbus.service/cpu.stat:usage_usec 10000\n"
        "system.slice/system-vastsky\\x2dmount.slice/cpu.stat:usage_usec 2000000\n"
    )
    assert describe_cpu(before, after) == "2.5 (vastsky-mount 2.0, init 0.5)"


def test_a_bare_mount_point_accepts_no_write(tmp_path):
    with pytest.raises(OSError, match="not mounted"):
        responder.store(str(tmp_path), record("fs0", 0))
    assert not any(tmp_path.iterdir())


def test_a_repeated_record_is_stored_once(monkeypatch):
    with tempfile.NamedTemporaryFile(dir="/dev/shm") as file:
        monkeypatch.setattr(responder, "FILE", Path(file.name).name)
        for number in (0, 1, 1):
            responder.store("/dev/shm", record("fs0", number))
        assert file.read() == record("fs0", 0) + record("fs0", 1)


def test_a_client_repeats_its_request_and_ignores_other_replies():
    stop = threading.Event()
    with socket.socket(type=socket.SOCK_DGRAM) as ours, socket.socket(type=ours.type) as server:
        server.bind(("127.0.0.1", 0))
        server.settimeout(60)
        client = Client(FileSystem(3), ours, server.getsockname())
        thread = threading.Thread(target=client.run, args=(stop, 0), daemon=True)
        thread.start()
        requests = [server.recvfrom(99) for _ in range(2)]
        data, address = requests[0]
        server.sendto(record("fs3", 7) + b"old", address)
        server.sendto(data + b"new", address)
        while server.recv(99) == data:
            continue
        stop.set()
        thread.join()
    assert requests == 2 * [(record("fs3", 0), address)]
    assert [each.host for each in client.writes] == ["new"]


def test_status_shows_stopped_resources_failures_and_completed_fences():
    assert parse_status(STATUS) == Status(
        coordinator="host3",
        online={"host2"},
        serving={"host2", ""},
        failures=["address-fs0_start_0 on host2: error, Timed Out"],
        fenced={"host1"},
    )


def test_pacemaker_can_fence_every_host_and_has_unique_ids():
    fences = {host: {"password": '<"&'} for host in LAYOUT.hosts}
    cib = ElementTree.fromstring(pacemaker_config.cib(LAYOUT, FILE_SYSTEMS, fences))

    def values(name):
        return [each.get("value") for each in cib.iterfind(f".//nvpair[@name='{name}']")]

    ids = [each.get("id") for each in cib.iterfind(".//*[@id]")]
    assert len(set(ids)) == len(ids)
    assert values("pcmk_host_list") == list(LAYOUT.hosts)
    assert values("password") == 3 * ['<"&']
    assert values("stonith-enabled") == values("no-quorum-policy") == []


def test_no_device_name_begins_with_another():
    cib = ElementTree.fromstring(pacemaker_config.cib(LAYOUT, FILE_SYSTEMS, {}))
    devices = [each.get("value") for each in cib.iterfind(".//nvpair[@name='device']")]
    assert sum(one.startswith(other) for one in devices for other in devices) == len(FILE_SYSTEMS)


@pytest.mark.parametrize("layout", LAYOUTS.values())
def test_only_a_pair_has_no_quorum_and_delays_the_fence_of_its_first_host(layout):
    fences = {host: {} for host in layout.hosts}
    cib = ElementTree.fromstring(pacemaker_config.cib(layout, FILE_SYSTEMS, fences))
    delays = [each.get("id") for each in cib.iterfind(".//nvpair[@name='pcmk_delay_base']")]
    has_two = len(layout.hosts) == 2
    assert delays == ["fence-host1-pcmk_delay_base"] * has_two
    assert ("two_node: 1" in pacemaker_config.corosync(layout)) == has_two


@pytest.mark.parametrize("layout", LAYOUTS.values())
def test_only_the_heads_have_replicas(layout):
    disks = {host: f"/dev/{host}-disk" for host in layout.heads}
    resource = pacemaker_config.drbd(layout, FileSystem(2), disks)
    with_disks = {host for host, disks in layout.disks(1).items() if disks}
    assert {host for host in layout.hosts if f"on {host} " in resource} == with_disks
    assert with_disks == {layout.failing, layout.survivor}
    assert f"on {layout.survivor} {{ disk /dev/{layout.survivor}-disk-part3;" in resource
