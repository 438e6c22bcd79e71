"""The gateway with the floating address, on a head with enough cores for several processes."""

import http.client
import os
import signal
import socket
from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from tests.objects.cluster.units import Volume
from tests.objects.gateways import SMALL, STREAMED, payload
from tests.samples import require_history
from tests.waiting import HANG_LIMIT_S, block_until, has_exited
from tools.bench.objects import load
from vastskyd.model.cluster.objects.services import SETS_MAX, GatewayKey, ObjectService, TlsIdentity
from vastskyd.model.protocol import object_units
from vastskyd.model.protocol.object_units import ControlReply
from vastskyd.model.protocol.previous_release import RELEASE
from vastskyd.objects.cluster import index, workers
from vastskyd.objects.index import postgres

# The kernel chooses a process by a hash. It omits one of three in one run of 10**10.
CONNECTIONS = 60


def children(volume: Volume) -> list[int]:
    pid = volume.processes["gateway"].pid
    return list(map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split()))


def statuses(volume: Volume) -> set[int]:
    signer, found = load.Signer(volume.service.s3_port), set()
    for _ in range(CONNECTIONS):
        with closing(http.client.HTTPConnection("127.0.0.1", signer.port, HANG_LIMIT_S)) as client:
            client.request("GET", "/", headers=signer.headers("GET", "/"))
            with client.getresponse() as response:
                found.add(response.status)
    return found


def reads_of_worker(volume: Volume, number: int) -> int:
    with socket.socket(socket.AF_UNIX) as control, control.makefile("rb") as replies:
        control.connect(f"{volume.directory / object_units.GATEWAY_SOCKET}.{number}")
        control.sendall(b"{}\n")
        return msgspec.json.decode(replies.readline(), type=ControlReply).report.reads


@pytest.mark.parametrize(
    ("members", "counts"),
    [({}, [1, 1, 2, 4]), ({"set_id": 1}, [1] * 4), ({"index_url": "postgresql://"}, [1] * 4)],
)
def test_only_a_large_head_with_its_own_index_has_workers(members, counts):
    fixed = {
        "set_id": 0,
        "port": 1,
        "authority": "",
        "identity": TlsIdentity(certificate="", key=""),
    }
    service = ObjectService(**fixed | members)
    assert [workers.process_count(service, cores) for cores in (1, 3, 4, 256)] == counts


def test_the_index_has_connections_for_the_largest_store():
    needed = (SETS_MAX + workers.PROCESSES_MAX) * (postgres._CONNECTIONS + 1)
    assert needed < 0.9 * int(index._DEFAULTS["max_connections"])


def test_a_gateway_is_ready_only_if_all_its_processes_are():
    others = [ControlReply(waiting="starting"), ControlReply(problem="damaged")]
    reply = workers.merged(ControlReply(), others)
    assert (reply.waiting, reply.problem) == ("starting", "damaged")


@pytest.mark.long
def test_all_processes_serve_count_and_revoke_keys(site, monkeypatch):
    site.cores, front = 6, site.index
    site.keys = (GatewayKey(id=load.KEY_ID, secret=load.SECRET),)
    front.change(s3_identity=None)
    site.create()
    assert statuses(front) == {200}
    shares = [reads_of_worker(front, number) for number in (1, 2)]
    assert 0 < min(shares) < sum(shares) < front.ask().report.reads == CONNECTIONS
    site.keys = ()
    site.publish()
    assert statuses(front) == {403}

    os.kill(hanging := children(front)[0], signal.SIGSTOP)
    with monkeypatch.context() as patch:
        patch.setattr(object_units, "CONTROL_TIMEOUT_S", 0.5)
        assert front.ask() is None
    os.kill(hanging, signal.SIGCONT)
    front.wait_until_ready()
    assert "cannot listen" in Volume(site, 0, s3_port=front.service.s3_port).refusal("gateway")


@pytest.mark.long
@pytest.mark.parametrize(
    ("victims", "number", "status"),
    [
        ([0], signal.SIGTERM, 0),
        ([0, 1, 2], signal.SIGTERM, 0),
        ([0], signal.SIGKILL, -signal.SIGKILL),
        ([2], signal.SIGKILL, 1),
    ],
)
def test_no_process_outlives_another(site, victims, number, status):
    site.cores, front = 6, site.index
    main = front.start("gateway")
    block_until(lambda: (reply := front.ask()) and "server is not running" in reply.waiting)
    pids = [main.pid, *children(front)]
    main.send_signal(signal.SIGSTOP)  # so that it reaps no victim
    for victim in victims:
        os.kill(pids[victim], number)
    main.send_signal(signal.SIGCONT)
    assert main.wait(HANG_LIMIT_S) == status
    block_until(lambda: all(map(has_exited, pids)))
    assert ("exited with signal 9" in front.units.problem()) == (status == 1)
    assert "Traceback" not in (front.directory / "gateway.log").read_text()


@pytest.mark.long
def test_a_new_front_uses_the_index_and_a_set_of_the_previous_release(site):
    require_history(RELEASE)
    site.release = RELEASE
    site.create()
    old = site.add_set(1).client()
    site.release, site.cores = "", 4
    site.index.kill("gateway")
    site.index.start("gateway")
    site.add_set(2)
    new = site.index.client()
    old.create_bucket(Bucket="bucket")
    for writer, reader in ((old, new), (new, old)):
        for turn, size in enumerate((10, SMALL, SMALL, STREAMED, STREAMED)):  # on both sets
            writer.put_object(Bucket="bucket", Key="a", Body=payload(size, turn))
            assert reader.get_object(Bucket="bucket", Key="a")["Body"].read() == payload(size, turn)
