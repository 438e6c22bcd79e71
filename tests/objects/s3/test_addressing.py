"""Which bucket and key a request names."""

import socket

import pytest

from tests.objects.program.process import start
from tests.objects.s3.gateway import WAIT_S, Response
from vastskyd.objects.s3.target import parse_host

NAMES = frozenset({"localhost", "example.com", "store.example.com"})


@pytest.fixture
def other(gateway, bucket):
    name = f"other.{bucket}"
    gateway.run(gateway.store.create_bucket(name))
    gateway.run(gateway.store.put(name, b"k", b"other"))
    return name


@pytest.mark.parametrize(
    ("host", "bucket", "possible"),
    [
        ("", "", ()),
        ("127.0.0.1:9000", "", ()),
        ("[::ffff:127.0.0.1]:9000", "", ()),
        ("head1", "", ()),
        ("store.example.com", "", ()),
        ("s3.localhost", "", ()),
        ("App.LOCALHOST.:9000", "app", ()),
        ("a.b.store.example.com", "a.b", ()),
        ("app.notexample.com", "", ("app", "app.notexample")),
    ],
)
def test_host_names(host, bucket, possible):
    assert parse_host(host, NAMES) == (bucket, possible)


def test_virtual_hosted_request_acts_on_the_bucket_in_the_host(gateway, bucket, other):
    host = {"Host": f"{bucket}.localhost:9000"}
    for key in (f"{other}/k", "flag", "/a//b"):
        assert gateway.request("PUT", f"/{key}", host, b"new").status == 200
        assert gateway.request("GET", f"/{bucket}/{key}").body == b"new"
        assert f"<Key>{key}</Key>".encode() in gateway.request("GET", "/", host).body
        assert gateway.request("DELETE", f"/{key}", host).status == 204
    assert gateway.request("GET", "/k", {"Host": f"{other}.localhost"}).body == b"other"
    missing = {"Host": "missing.localhost"}
    assert gateway.request("DELETE", f"/{other}/k", missing).outcome == (404, "NoSuchBucket")


def test_bucket_below_an_unknown_name_is_refused(gateway, bucket, other):
    for method, target, name in [
        ("DELETE", f"/{other}/k", bucket),
        ("PUT", f"/{bucket}/k", other),
        ("GET", "/", bucket),
        ("PUT", "/", "new"),
    ]:
        response = gateway.request(method, target, {"Host": f"{name}.s3.test"})
        assert response.status == 501
        assert b"path-style" in response.body
    for host in ("store.test", f"{other}.test"):
        assert gateway.request("GET", f"/{other}/k", {"Host": host}).body == b"other"


@pytest.mark.parametrize("name", ["backup", "backup.example"])
def test_bucket_that_would_block_its_own_host_name_is_not_created(gateway, bucket, name):
    host = {"Host": "backup.example.org"}
    response = gateway.request("PUT", f"/{name}", host)
    assert response.outcome == (400, "InvalidBucketName")
    assert b"--dns-name" in response.body
    assert gateway.request("GET", "/", host).status == 200
    assert gateway.request("PUT", f"/{bucket}", {"Host": f"{bucket}.example.org"}).status == 200


@pytest.mark.parametrize(
    ("source", "key"),
    [
        ("{}/a+b", b"a b"),
        ("/{}/a%20b", b"a b"),
        ("{}/a%2Bb", b"a+b"),
        ("%2F{}%2Fa+b?versionId=null", b"a b"),
    ],
)
def test_encodings_of_the_copy_source(gateway, bucket, source, key):
    for each in (b"a b", b"a+b"):
        gateway.run(gateway.store.put(bucket, each, each))
    gateway.request("PUT", f"/{bucket}/copy", {"x-amz-copy-source": source.format(bucket)})
    assert gateway.request("GET", f"/{bucket}/copy").body == key


def test_dns_name_option(tmp_path):
    with (
        start(tmp_path, "--dns-name", "S3.test") as program,
        socket.create_connection(("127.0.0.1", program.port), WAIT_S) as connection,
    ):
        connection.sendall(b"GET /a/b HTTP/1.1\r\nHost: app.s3.test\r\n\r\n")
        assert b"<BucketName>app</BucketName><Key>a/b</Key>" in Response(connection).body
