"""Unsupported features, invalid requests, and clients that stall."""

import contextlib
import http.client
import random
import re
import select
import socket
from pathlib import Path

import botocore.session
import pytest

from tests.objects.s3.gateway import Gateway, Response
from tests.waiting import block_until
from vastskyd.objects.errors import UnavailableError
from vastskyd.objects.s3.connection import Limits

REFERENCE = Path(__file__).parents[3] / "docs/reference/s3.md"
CHUNKED = {
    "x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER",
    "x-amz-decoded-content-length": "4",
    "x-amz-trailer": "x-amz-checksum-crc32",
}
TRAILER = b"0\r\nx-amz-checksum-crc32:rfPzYw==\r\n\r\n"
UNSIGNED = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}


@pytest.fixture(scope="module")
def model():
    """A client's copy will not do, because the client removes the bucket from its URIs."""
    return botocore.session.get_session().get_service_model("s3")


def minimal_request(operation, bucket):
    """Returns the method, target and headers of an operation of botocore's service model."""
    target = operation.http["requestUri"].format(Bucket=bucket, **{"Key+": "k"})
    headers = {}
    for name in operation.input_shape.required_members if operation.input_shape else ():
        where = operation.input_shape.members[name].serialization
        if where.get("location") == "querystring":
            target += f"{'&' if '?' in target else '?'}{where['name']}=1"
        elif where.get("location") == "header":
            headers[where["name"]] = f"{bucket}/k"
    return operation.http["method"], target, headers


def test_exactly_the_documented_operations_are_implemented(gateway, model, bucket):
    section = REFERENCE.read_text().partition("## Operations")[2].partition("\n## ")[0]
    documented = set(re.findall(r"\w+", section)) & set(model.operation_names)
    # Older names of the same requests, and a request that differs only in its endpoint.
    aliases = {"GetBucketLifecycle", "PutBucketLifecycle", "ListDirectoryBuckets"}
    implemented = {
        name
        for name in set(model.operation_names) - aliases
        if gateway.request(*minimal_request(model.operation_model(name), bucket)).status != 501
    }
    assert implemented == documented


def test_headers_of_unsupported_features_are_never_ignored(gateway, model, bucket):
    features = re.compile("encryption|grant|website|mfa|xxhash|write-offset")
    checked = 0
    for name in ("PutObject", "CopyObject", "CreateMultipartUpload", "CreateBucket", "GetObject"):
        operation = model.operation_model(name)
        method, target, headers = minimal_request(operation, bucket)
        for member in operation.input_shape.members.values():
            if features.search(header := member.serialization.get("name", "")):
                assert gateway.request(method, target, headers | {header: "true"}).status == 501
                checked += 1
    assert checked > 40
    assert gateway.request("GET", f"/{bucket}/k").status == 404


@pytest.mark.parametrize(
    ("headers", "body", "outcome"),
    [
        (CHUNKED, b"4\r\ndata\r\n" + TRAILER, (200, None)),
        (CHUNKED, b"4\r\ndate\r\n" + TRAILER, (400, "BadDigest")),
        (CHUNKED, b"3\r\ndat\r\n" + TRAILER, (400, "IncompleteBody")),
        (CHUNKED, b"5\r\ndata!\r\n" + TRAILER, (400, "IncompleteBody")),
        (CHUNKED, b"4\r\ndata\r\n", (400, "IncompleteBody")),
        (CHUNKED, b"4\r\ndata\r\n0\r\n\r\n", (400, "MalformedTrailerError")),
        (CHUNKED | {"x-amz-decoded-content-length": ""}, b"", (411, "MissingContentLength")),
        ({"x-amz-content-sha256": "0" * 64}, b"data", (400, "XAmzContentSHA256Mismatch")),
        ({"x-amz-content-sha256": "0" * 64}, bytes(70000), (400, "XAmzContentSHA256Mismatch")),
        ({"x-amz-content-sha256": "other"}, b"data", (400, "InvalidArgument")),
        ({"Content-MD5": "A" * 22 + "=="}, b"data", (400, "BadDigest")),
        ({"Content-MD5": "é"}, b"data", (400, "InvalidDigest")),
        ({"x-amz-checksum-crc64nvme": "A" * 11 + "="}, b"data", (400, "BadDigest")),
        ({"Content-Length": ""}, b"", (411, "MissingContentLength")),
        ({"Content-Length": str(5 * 2**30 + 1)}, b"", (400, "EntityTooLarge")),
        ({"Content-Length": "-1"}, b"", (400, "BadRequest")),
        ({"x-amz-meta-a": "a" * 8192}, b"", (400, "MetadataTooLarge")),
        ({"a": "a" * 17000}, b"", (400, "RequestHeaderSectionTooLarge")),
        ({f"a{n}": "a" for n in range(130)}, b"", (400, "RequestHeaderSectionTooLarge")),
        ({"x-amz-acl": "public-read-write"}, b"", (501, "NotImplemented")),
        ({"x-amz-storage-class": "GLACIER"}, b"", (501, "NotImplemented")),
        ({"Content-Range": "bytes 0-3/8"}, b"data", (501, "NotImplemented")),
        ({"If-Unmodified-Since": "Fri, 24 May 2013 00:00:00 GMT"}, b"", (501, "NotImplemented")),
        ({"x-amz-expected-bucket-owner": "other"}, b"", (403, "AccessDenied")),
    ],
    ids=lambda value: value[1] if isinstance(value, tuple) else "",
)
def test_invalid_put_stores_nothing(gateway, bucket, headers, body, outcome):
    assert gateway.request("PUT", f"/{bucket}/k", headers, body).outcome == outcome
    assert gateway.request("HEAD", f"/{bucket}/k").status == (200 if outcome[0] == 200 else 404)


@pytest.mark.parametrize(
    ("method", "suffix", "headers", "code"),
    [
        ("PUT", "/%ff", {}, "InvalidURI"),
        ("GET", "/%f", {}, "InvalidURI"),
        ("GET", "?max-keys=-1", {}, "InvalidArgument"),
        ("GET", "?prefix=a&prefix=b", {}, "InvalidArgument"),
        ("GET", "/k?versionId=%00", {}, "InvalidArgument"),
        ("GET", "/" + "k" * 17000, {}, "RequestHeaderSectionTooLarge"),
        ("POST", "?delete", {"Content-Length": "5000000"}, "MaxMessageLengthExceeded"),
        ("PUT", "?tagging", {}, "MalformedXML"),
        ("PUT", "?tagging", {"x-amz-content-sha256": "0" * 64}, "XAmzContentSHA256Mismatch"),
    ],
    ids=range(9),
)
def test_invalid_request(gateway, bucket, method, suffix, headers, code):
    assert gateway.request(method, f"/{bucket}{suffix}", headers).outcome == (400, code)


def test_odd_names_never_cause_an_internal_error(gateway, bucket):
    for odd in ("%00", "%ff", "%F0%9F%98%80", "9" * 18, "a" * 2000):
        for method, target in [
            ("GET", f"/{odd}"),
            ("GET", f"/{odd}/k"),
            ("DELETE", f"/{odd}"),
            ("GET", f"/{bucket}/k?versionId={odd}"),
            ("DELETE", f"/{bucket}/k?versionId={odd}"),
            ("GET", f"/{bucket}/k?part-number-marker={odd}&uploadId=a"),
            ("DELETE", f"/{bucket}/k?uploadId={odd}"),
            ("GET", f"/{bucket}?delimiter={odd}&marker={odd}&prefix={odd}"),
            ("GET", f"/{bucket}?key-marker=k&version-id-marker={odd}&versions"),
            ("GET", f"/{bucket}?key-marker=k&upload-id-marker={odd}&uploads"),
        ]:
            assert gateway.request(method, target, {"Origin": "a"}).status < 500, target


def test_continue_is_sent_only_for_an_acceptable_request(gateway, bucket):
    expect, body = {"Expect": "100-continue"}, bytes(70000)
    refusal = gateway.send(gateway.head("PUT", "/missing/k", expect, body))
    assert (refusal.outcome, refusal.headers["Connection"]) == ((404, "NoSuchBucket"), "close")
    with gateway.connect() as connection:
        connection.sendall(gateway.head("PUT", f"/{bucket}/k", expect, body))
        assert connection.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
        connection.sendall(body)
        assert Response(connection).status == 200


@pytest.mark.parametrize("size", [100, 3_000_000])
def test_truncated_body_stores_nothing(gateway, bucket, size):
    with gateway.connect() as connection:
        connection.sendall(
            gateway.head("PUT", f"/{bucket}/k", UNSIGNED, bytes(size)) + bytes(size - 1)
        )
        connection.shutdown(socket.SHUT_WR)
        assert connection.recv(100) == b""
    block_until(lambda: not any(each._request_in_progress for each in gateway.server.connections))
    assert gateway.request("HEAD", f"/{bucket}/k").status == 404


def test_endless_headers_are_refused(gateway):
    head = b"GET / HTTP/1.1\r\n" + (b"a: " + b"b" * 1000 + b"\r\n") * 66
    assert gateway.send(head).outcome == (400, "RequestHeaderSectionTooLarge")


@pytest.mark.parametrize(
    "rest", [b"nonsense\r\n", b"0\r\n" + b"a: b\r\n" * 12000], ids=["size", "trailers"]
)
def test_broken_transfer_encoding_ends_the_request(gateway, bucket, rest):
    headers = {"Content-Length": "", "Transfer-Encoding": "chunked", "Expect": "100-continue"}
    with gateway.connect() as connection:
        connection.sendall(gateway.head("PUT", f"/{bucket}/k", UNSIGNED | headers))
        assert connection.recv(100) == b"HTTP/1.1 100 Continue\r\n\r\n"
        connection.sendall(rest)
        with contextlib.suppress(ConnectionResetError):
            assert Response(connection).outcome == (400, "IncompleteBody")
    assert gateway.request("HEAD", f"/{bucket}/k").status == 404


def test_pipelined_requests_are_answered_in_order(gateway, bucket):
    data = random.Random(1).randbytes(6_000_000)
    gateway.run(gateway.store.put(bucket, b"k", data))
    get = gateway.head("GET", f"/{bucket}/k")
    with gateway.connect() as connection, connection.makefile("rb") as responses:
        connection.sendall(get * 2)
        for _ in range(2):
            assert responses.readline() == b"HTTP/1.1 200 OK\r\n"
            http.client.parse_headers(responses)
            assert responses.read(len(data)) == data


def test_unavailable_store_gives_503(gateway, bucket, monkeypatch):
    async def unavailable(*_, **__):
        raise UnavailableError("The index did not respond.")

    monkeypatch.setattr(gateway.store, "open", unavailable)
    assert gateway.request("GET", f"/{bucket}/k").outcome == (503, "ServiceUnavailable")


def test_anonymous_client_is_not_told_why_the_store_is_unavailable(gateway, bucket, monkeypatch):
    async def unavailable(*_, **__):
        raise UnavailableError("192.0.2.1 did not respond.")

    for method in ("open", "get_bucket"):
        monkeypatch.setattr(gateway.store, method, unavailable)
    anonymous = gateway.request("GET", f"/{bucket}/k", key=None)
    assert anonymous.outcome == (503, "ServiceUnavailable")
    assert b"192.0.2.1" not in anonymous.body
    assert b"192.0.2.1" in gateway.request("GET", f"/{bucket}/k").body


def test_corrupted_file_fails_the_get(gateway, bucket):
    size = 5_000_001
    gateway.run(gateway.store.put(bucket, b"k", bytes(size)))
    files = (each for each in gateway.directory.rglob("*/*/*") if each.is_file())
    with max(files, key=lambda each: each.stat().st_mtime_ns).open("r+b", buffering=0) as file:
        file.seek(size - 100)
        file.write(b"!")
        with pytest.raises((http.client.IncompleteRead, ConnectionResetError)):
            gateway.request("GET", f"/{bucket}/k")
        file.seek(100)
        file.write(b"!")
        assert gateway.request("GET", f"/{bucket}/k").outcome == (500, "InternalError")


@pytest.mark.parametrize("sent", [b"", b"GET / HTTP/1.1\r\n"])
def test_incomplete_headers_time_out(tmp_path, sent):
    with Gateway(tmp_path, Limits(idle_s=0.1)) as gateway, gateway.connect() as connection:
        connection.sendall(sent)
        with contextlib.suppress(ConnectionResetError):
            assert connection.recv(100) == b""


def test_stalled_body_times_out(tmp_path):
    with Gateway(tmp_path, Limits(stall_s=0.2)) as gateway:
        stalled = gateway.send(gateway.head("PUT", "/bucket/k", body=b"data") + b"da")
        assert stalled.outcome == (400, "RequestTimeout")


def test_trickling_body_times_out(tmp_path):
    body = bytes(1000)
    with Gateway(tmp_path, Limits(stall_s=0.2)) as gateway, gateway.connect() as connection:
        connection.sendall(gateway.head("PUT", "/bucket/k", body=body))
        for _ in body:
            if select.select([connection], [], [], 0.02)[0]:
                break
            connection.sendall(b"\0")
        assert Response(connection).outcome == (400, "RequestTimeout")


@pytest.mark.long
def test_client_that_does_not_read_is_disconnected(tmp_path):
    with Gateway(tmp_path, Limits(stall_s=0.5)) as gateway, gateway.connect() as connection:
        gateway.run(gateway.store.create_bucket("bucket"))
        gateway.run(gateway.store.put("bucket", b"k", bytes(30_000_000)))
        connection.sendall(gateway.head("GET", "/bucket/k"))
        assert connection.recv(12) == b"HTTP/1.1 200"
        block_until(lambda: not gateway.server.connections)


def test_connections_are_limited(tmp_path):
    with Gateway(tmp_path, Limits(connections=1)) as gateway:
        with gateway.connect():
            block_until(lambda: gateway.server.open_connections)
            assert gateway.send(b"").outcome == (503, "SlowDown")
        block_until(lambda: not gateway.server.open_connections)
        assert gateway.request("GET", "/").status == 200
