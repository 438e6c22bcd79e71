"""Gateways with vastskyd's settings and control socket, on their own PostgreSQL."""

import asyncio
import shutil
import socket
import ssl
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError
from msgspec.structs import replace

from tests.free_port import free_port
from tests.objects.certificates import create_tls
from tests.objects.cluster.units import KEY, Volume, identity_of
from tests.objects.gateways import SMALL, data_files, payload
from tests.objects.s3.gateway import Response
from tests.waiting import HANG_LIMIT_S, block_until
from tools.cluster import s3_client
from tools.cluster.checks import CheckError
from tools.releases.history import ROOT, python_of
from vastskyd.manager.features.objects.certificates import internal_pair, new_ca, tls_pair
from vastskyd.model.cluster.objects.services import GatewayKey, SpreadService, TlsIdentity
from vastskyd.model.cluster.objects.stores import CertificateOrder
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.protocol.object_units import GATEWAY_LOADING_FILE
from vastskyd.objects.index.database import now_ms
from vastskyd.peers.store_ca import certify
from vastskyd.services import objects

pytestmark = pytest.mark.long


def put(s3, key: str, size: int = SMALL) -> None:
    s3.put_object(Bucket="bucket", Key=key, Body=payload(size, key))


def check(s3, key: str, size: int = SMALL) -> None:
    assert s3.get_object(Bucket="bucket", Key=key)["Body"].read() == payload(size, key)


def sets_of(volume: Volume, key: str) -> list[tuple[int, ...]]:
    return [each.sets for each in asyncio.run(volume.units.locate("bucket", key))]


@pytest.fixture
def s3(site):
    site.create()
    client = site.index.client()
    client.create_bucket(Bucket="bucket")
    return client


def test_sets_are_added_counted_and_drained(site, s3):
    first = site.add_set(1)
    put(s3, "a")
    put(s3, "inline", 10)
    second = site.add_set(2)
    site.route(1, weight=0)
    put(s3, "b")
    check(second.client(), "a")
    found = [sets_of(site.index, key) for key in ("a", "b", "inline", "absent")]
    assert found == [[(1,)], [(2,)], [()], []]
    with pytest.raises(NotFoundError):
        asyncio.run(first.units.locate("absent", "a"))
    block_until(lambda: first.ask().report.items == 1)
    report = first.ask().report
    assert (report.set_reads, report.set_writes, report.drained) == (1, 1, False)
    assert report.stored_bytes == report.set_read_bytes == report.set_written_bytes == SMALL
    assert 0 < report.free_bytes <= report.size_bytes
    assert (site.index.ask().report.writes, second.ask().report.reads) == (4, 1)

    site.routes[2] = replace(site.routes[2], weight=0)
    site.route(1, draining=True)
    block_until(lambda: "were not moved" in first.ask().report.drain_problem)
    assert not first.ask().report.drained
    site.route(2, weight=10)
    block_until(lambda: first.ask().report.drained)
    first.kill("gateway")
    del site.routes[1]
    site.publish()
    check(s3, "a")
    assert sets_of(second, "a") == [(2,)]


def test_a_drained_set_gets_no_file_from_a_gateway_with_old_settings(site, s3):
    own = site.add_set(1)
    draining = (replace(site.routes[1], draining=True),)
    own.change(config=replace(site.config(), sets=draining))
    block_until(lambda: own.ask().report.drained)
    with pytest.raises(ClientError, match="drained"):
        put(s3, "late")
    assert site.index.ask().report.errors == 1
    site.publish()
    assert not own.ask().report.drained
    closed = "SELECT count(*) FROM vastsky_objects.timers WHERE name = 'closed 1'"
    block_until(lambda: site.index.sql(closed).stdout == "0\n")
    put(s3, "late")


def test_keys_and_certificates_change_without_a_restart(site, s3):
    alice = GatewayKey(id="alice", secret="alice-secret", read_only=True)
    site.keys = (alice,)
    site.publish()
    site.index.client(alice).list_buckets()
    with pytest.raises(ClientError, match="AccessDenied"):
        put(site.index.client(alice), "a", 1)
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        s3.list_buckets()
    renewed = create_tls(site.directory / "renewed")
    site.index.change(s3_identity=identity_of(renewed))
    site.index.wait_until_ready()
    site.index.client(alice, renewed.ca).list_buckets()
    site.index.change(s3_identity=replace(identity_of(renewed), key="damaged"))
    with pytest.raises(DeviceError, match="not a PEM certificate"):
        site.index.wait_until_ready()
    site.index.client(alice, renewed.ca).list_buckets()


def test_names_in_the_certificate_address_buckets(site, s3):
    life = {"begins_s": time.time() - 3600, "ends_s": time.time() + 3600}
    ca = certify(CertificateOrder(subject="ca", **life))
    pair = certify(CertificateOrder(subject="s3", ca=ca, names=("s3.test", "*.s3.test"), **life))
    s3.create_bucket(Bucket="hosted", ACL="public-read")
    site.index.change(s3_identity=TlsIdentity(certificate=pair.certificate, key=pair.key))
    site.index.wait_until_ready()
    context = ssl.create_default_context(cadata=ca.certificate)
    plain = socket.create_connection(("127.0.0.1", site.index.service.s3_port))
    with context.wrap_socket(plain, server_hostname="hosted.s3.test") as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: hosted.s3.test\r\n\r\n")
        assert b"<Name>hosted</Name>" in Response(connection).body


def test_requests_wait_for_the_index_and_for_a_set_at_their_new_addresses(site, s3, monkeypatch):
    first, second = site.add_set(1), site.add_set(2)
    site.route(2, weight=0)
    put(s3, "a")
    client, pid = second.client(), second.processes["gateway"].pid
    for volume, step in ((site.index, "index"), (site.index, "gateway"), (first, "gateway")):
        volume.kill(step)
    block_until(lambda: "index is unavailable" in second.ask().waiting)
    with monkeypatch.context() as patch, pytest.raises(DeviceError, match="index is unavailable"):  # noqa: PT012
        patch.setattr(objects, "READY_WAIT_S", 0)
        second.wait_until_ready()
    with ThreadPoolExecutor(1) as pool:
        read = pool.submit(check, client, "a")
        site.index.change(port=free_port())
        first.change(port=free_port())  # it starts with the index's old address
        for volume, step in ((first, "gateway"), (site.index, "index")):
            volume.start(step)
        block_until(first.ask)
        site.route(1, port=first.service.port)
        read.result(HANG_LIMIT_S)
    assert second.processes["gateway"].pid == pid
    assert second.processes["gateway"].poll() is None


def test_volumes_start_with_another_ca_of_the_manager(site, s3):
    """As in a store that adopts restored volumes."""
    own = site.add_set(1)
    put(s3, "a")
    records = SimpleNamespace(the_cluster=lambda: SimpleNamespace(created_s=time.time()))
    context = SimpleNamespace(certify=certify, wall_s=time.time(), records=records)
    ca = new_ca(context, "media")
    pairs = internal_pair(context, ca), tls_pair(context, ca, ("127.0.0.1",))
    internal, public = (TlsIdentity(certificate=each.certificate, key=each.key) for each in pairs)
    for volume in (own, site.index):
        volume.change(authority=ca.certificate, identity=internal, s3_identity=public)
        for step in list(volume.processes):
            volume.kill(step)
            volume.start(step)
    site.publish()
    (site.directory / "ca.pem").write_text(ca.certificate)
    check(site.index.client(ca=site.directory / "ca.pem"), "a")


def test_the_guests_client_sees_no_loss_across_kills_but_would_notice_one(site, s3):
    own = site.add_set(1)
    url = f"https://127.0.0.1:{site.index.service.s3_port}"
    with s3_client.verifying_client((), url, str(site.tls.ca), KEY.id, KEY.secret) as client:
        client.check()
        for volume in (own, site.index):
            for step in list(volume.processes):
                volume.kill(step)
                volume.start(step)
        assert client.check()["puts"] >= 16
        s3.put_object(Bucket=s3_client.BUCKET, Key="first", Body=b"other data")
        with pytest.raises(CheckError):
            client.check()


def test_a_gateway_starts_while_another_set_has_no_head(site, s3):
    site.add_set(1).kill("gateway")
    site.route(1, host="")
    put(site.add_set(2).client(), "a")
    assert sets_of(site.index, "a") == [(2,)]


def test_an_emptied_set_is_reported_and_not_created_again(site, s3):
    own = site.add_set(1)
    put(s3, "a")
    own.kill("gateway")
    shutil.rmtree(next(own.mount.glob("set-*")))
    own.start("gateway")
    with pytest.raises(DeviceError, match="files of set 1 are missing"):
        own.wait_until_ready()
    assert not list(own.mount.iterdir())


def test_an_emptied_database_is_not_taken_for_a_new_store(site, s3):
    site.index.kill("gateway")
    assert not site.index.sql("DROP SCHEMA vastsky_objects CASCADE").returncode
    site.index.start("gateway")
    with pytest.raises(DeviceError, match="holds no index"):
        site.index.wait_until_ready()


def test_small_objects_go_to_the_sets_when_the_index_is_nearly_full(site, s3):
    own = site.add_set(1)
    space = "FROM vastsky_objects.timers WHERE name = 'index space'"
    block_until(lambda: site.index.sql(f"SELECT 1 {space}").stdout)
    site.index.kill("gateway")
    site.index.sql("UPDATE vastsky_objects.timers SET time_ms = 0 WHERE name = 'index space'")
    client = own.client()
    block_until(lambda: put(client, "small", 10) or data_files(own.mount))
    check(client, "small", 10)


def test_all_ports_are_open_before_the_libraries_are_loaded(site, tmp_path):
    spread = SpreadService(
        bucket="spread", networks=(), rpc_port=free_port(), http_port=free_port()
    )
    site.index.change(spread=spread)
    (tmp_path / "aiohttp.py").write_text("import time; time.sleep(600)")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(path := str(site.directory / "notify"))
        systemd.settimeout(HANG_LIMIT_S)
        modules = f"{tmp_path}:{python_of(ROOT)[1]['PYTHONPATH']}"
        site.index.start("gateway", NOTIFY_SOCKET=path, PYTHONPATH=modules)
        assert systemd.recv(100) == b"READY=1"
    for port in (site.index.service.s3_port, spread.rpc_port, spread.http_port):
        socket.create_connection(("127.0.0.1", port)).close()
    assert (site.index.directory / GATEWAY_LOADING_FILE).exists()


def test_the_sites_database_and_the_spread_api(site, postgres):
    url = postgres.new_database()
    spread = SpreadService(
        bucket="spread", networks=("127.0.0.0/8",), rpc_port=free_port(), http_port=free_port()
    )
    site.index.change(index_url=url, spread=spread)
    site.index.start("gateway")
    site.publish()
    site.add_set(1, index_url=url)
    request = urllib.request.Request(
        f"http://127.0.0.1:{spread.http_port}/data/key", b"value", method="PUT"
    )
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()
    assert site.index.client(KEY).get_object(Bucket="spread", Key="key")["Body"].read() == b"value"
    site.index.processes["gateway"].terminate()
    assert site.index.processes["gateway"].wait(HANG_LIMIT_S) == 0


@pytest.mark.parametrize("step", ["index", "gateway"])
def test_nothing_is_written_below_an_unmounted_volume(site, step):
    assert "is not a mount point" in site.index.refusal(step, "--require-mount")
    assert not list(site.index.mount.iterdir())


def test_a_port_in_use_is_named(site):
    port = site.index.service.s3_port
    with socket.create_server(("127.0.0.1", port)):
        assert f"cannot listen on 127.0.0.1:{port}" in site.index.refusal("gateway")


def test_reclaiming_needs_no_restart(site, s3):
    volume = site.add_set(1)
    for _ in range(2):
        put(s3, "a", 20_000)
    assert len(data_files(volume.mount)) == 2
    volume.change(config=replace(site.config(), reclaimed_ms=now_ms()))
    block_until(lambda: len(data_files(volume.mount)) == 1)
