"""Presigned URLs as the SDKs create them by default."""

from urllib.parse import urlsplit

import pytest
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from tests.objects.s3.gateway import KEY

ODD_KEY = "a b+c/é~(%41)?.txt"


@pytest.fixture(scope="module")
def default(gateway):
    return gateway.client()


@pytest.fixture
def presign(default, bucket):
    def create(operation, expires=600, **parameters):
        return default.generate_presigned_url(operation, {"Bucket": bucket, **parameters}, expires)

    return create


def follow(gateway, method, url, headers=None, body=b""):
    parts = urlsplit(url)
    return gateway.request(method, f"{parts.path}?{parts.query}", headers, body, key=None)


def test_default_urls_of_boto3(gateway, s3, bucket, presign):
    put = presign("put_object", Key=ODD_KEY, ContentType="a/b", Metadata={"m": "1 2"})
    assert "AWSAccessKeyId" in put
    for headers in ({"Content-Type": "a/b", "x-amz-meta-m": "1 2"}, {}):
        assert follow(gateway, "PUT", put, headers, b"data").status == 200
    get = presign("get_object", Key=ODD_KEY, VersionId="null", ResponseCacheControl="a=b&c; d")
    response = follow(gateway, "GET", get)
    values = [response.headers[name] for name in ("Content-Type", "x-amz-meta-m", "Cache-Control")]
    assert (response.body, values) == (b"data", ["a/b", "1 2", "a=b&c; d"])
    hosted = get.replace(f"/{bucket}", "")
    assert follow(gateway, "GET", hosted, {"Host": f"{bucket}.localhost"}).body == b"data"
    upload = s3.create_multipart_upload(Bucket=bucket, Key="k")["UploadId"]
    part = presign("upload_part", Key="k", UploadId=upload, PartNumber=1)
    assert follow(gateway, "PUT", part, {"Content-Type": "from/browser"}, b"data").status == 200
    assert follow(gateway, "POST", presign("create_multipart_upload", Key="k")).status == 200
    for operation in ("list_objects", "list_objects_v2", "list_object_versions"):
        assert follow(gateway, "GET", presign(operation)).status == 200, operation


def test_altered_version_2_url_is_refused(gateway, bucket, presign):
    url = presign("put_object", Key="k", ContentType="a/b", Metadata={"a": "1", "b": "2"})
    added = ("acl", "retention", "legal-hold", "versionId=1", "X-Amz-Acl=public-read")
    for altered, headers in [
        *((f"{url}&{each}", {}) for each in added),
        (url.replace("/k?", "/l?"), {}),
        (url.replace("Expires=", "Expires=1"), {}),
        (url.replace("Expires=", "Expires=x"), {}),
        (url.replace("Signature=", "Signature=%ff"), {}),
        (url.replace("Signature=", "S="), {}),
        (url.replace(KEY.id, "other"), {}),
        (url.replace("&content-type=a%2Fb", ""), {}),
        (url.replace("&x-amz-meta-b=", "%0Ax-amz-meta-b:"), {}),
        (url, {"Content-Type": "text/html"}),
        (url, {"x-amz-copy-source": f"{bucket}/secret"}),
        (url, {"Host": "other.localhost"}),
    ]:
        assert follow(gateway, "PUT", altered, headers).status == 403, (altered, headers)
    assert follow(gateway, "DELETE", url).status == 403
    old = presign("get_object", Key="k", ResponseContentType="a", VersionId="1")
    assert follow(gateway, "GET", old.replace("&versionId=", "%26versionId=")).status == 403


def test_expired_url_has_the_message_that_uploaders_look_for(gateway, bucket, presign):
    request = AWSRequest("GET", f"{gateway.url()}/{bucket}/k")
    S3SigV4QueryAuth(Credentials(KEY.id, KEY.secret), "s3", "any", -5).add_auth(request)
    for url in (request.url, presign("get_object", -5, Key="k")):
        assert b"<Message>Request has expired</Message>" in follow(gateway, "GET", url).body


@pytest.mark.parametrize(
    ("query", "status"),
    [
        ("crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32", 200),
        ("sha1=2jmj7l5rSw0yVb%2FvlWAYkK%2FYBwk%3D&x-amz-sdk-checksum-algorithm=SHA1", 200),
        ("sha1=2jmj7l5rSw0yVb%2FvlWAYkK%2FYBwk%3D", 400),
        ("crc32=AAAAAQ%3D%3D&x-amz-sdk-checksum-algorithm=CRC32", 400),
    ],
)
def test_sdk_checksum_of_an_absent_body_is_ignored(gateway, s3, bucket, query, status):
    request = AWSRequest("PUT", f"{gateway.url()}/{bucket}/k?x-amz-checksum-{query}")
    S3SigV4QueryAuth(Credentials(KEY.id, KEY.secret), "s3", "any").add_auth(request)
    assert follow(gateway, "PUT", request.url, body=b"data").status == status
    if status == 200:
        assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"data"
