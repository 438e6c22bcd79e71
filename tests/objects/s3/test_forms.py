"""Uploads from HTML forms."""

import asyncio
import contextlib
import hmac
import random
from base64 import b64decode, b64encode
from xml.etree import ElementTree

import pytest
from hypothesis import given
from hypothesis import strategies as st
from urllib3 import encode_multipart_formdata

from tests.objects.s3.gateway import KEY
from vastskyd.objects.config import AccessKey
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.forms.reader import FormReader

TYPE = {"Content-Type": "multipart/form-data; boundary=edge"}
TAGS = "<Tagging><TagSet><Tag><Key>a b</Key><Value>c+d</Value></Tag></TagSet></Tagging>"


@pytest.fixture(scope="module", params=[None, "s3v4"])
def signer(gateway, request):
    return gateway.client(signature_version=request.param)


def sign(client, bucket, fields=None, conditions=(), expires=600):
    exact = [{name: value} for name, value in (fields or {}).items()]
    key = "up/${filename}"
    return client.generate_presigned_post(bucket, key, fields, [*exact, *conditions], expires)[
        "fields"
    ]


def encode(fields, data=b"data", last="submit"):
    parts = [*fields.items(), ("file", ("C:\\dir\\a; é.txt", data)), (last, "Upload")]
    return encode_multipart_formdata(parts, "edge")[0]


def post(gateway, bucket, body, headers=None):
    return gateway.request("POST", f"/{bucket}", TYPE | (headers or {}), body, key=None)


def is_empty(gateway, bucket):
    return not gateway.run(gateway.store.count_objects(bucket))


@pytest.mark.parametrize("size", [0, 2_000_000])
def test_upload(gateway, signer, bucket, size):
    data = random.Random(1).randbytes(size)
    given = {"acl": "public-read", "Content-Type": "a/b", "x-amz-meta-m": "1", "tagging": TAGS}
    fields = sign(signer, bucket, given, [["content-length-range", size, size]])
    response = post(gateway, bucket, encode(fields | {"x-ignore-a": "b"}, data))
    assert response.status == 204
    read = gateway.request(
        "GET", response.headers["Location"].removeprefix(gateway.url()), key=None
    )
    assert read.body == data
    assert (read.headers["Content-Type"], read.headers["x-amz-meta-m"]) == ("a/b", "1")
    tags = signer.get_object_tagging(Bucket=bucket, Key="up/a; é.txt")["TagSet"]
    assert tags == [{"Key": "a b", "Value": "c+d"}]


def test_success_actions(gateway, s3, bucket):
    body = encode(sign(s3, bucket, {"success_action_status": "201"}))
    response = post(gateway, "", body, {"Host": f"{bucket}.localhost"})
    location = ElementTree.fromstring(response.body).findtext("Location")
    assert (response.status, location) == (201, f"http://{bucket}.localhost/up/a%3B%20%C3%A9.txt")
    fields = sign(s3, bucket, {"success_action_redirect": "https://app.test/?a=1#top"})
    response = post(gateway, bucket, encode(fields))
    assert response.status == 303
    assert response.headers["Location"].startswith(f"https://app.test/?a=1&bucket={bucket}&key=up")
    assert response.headers["Location"].endswith("%22#top")


@pytest.mark.parametrize(
    ("condition", "change", "code"),
    [
        (None, {"key": "other"}, "AccessDenied"),
        (None, {"key": b"up/\xff"}, "InvalidURI"),
        (None, {"key": "up/" + "k" * 1024}, "KeyTooLongError"),
        (None, {"KEY": "other"}, "InvalidArgument"),
        (None, {"acl": "public-read"}, "AccessDenied"),
        (None, {"policy": "e30="}, "SignatureDoesNotMatch"),
        (None, {"x-amz-checksum-crc32": "AAAAAA=="}, "BadDigest"),
        (None, {"x-ignore-a": "a" * 66000}, "MaxPostPreDataLengthExceededError"),
        (None, {"x-ignore-a": "${filename}" * 5000}, "MaxPostPreDataLengthExceededError"),
        ({"acl": "private"}, {}, "AccessDenied"),
        (["starts-with", "$Content-Type", "a/"], {"Content-Type": "a/b, c/d"}, "AccessDenied"),
        (["content-length-range", 0, 3], {}, "EntityTooLarge"),
        (["content-length-range", "5", "9"], {}, "EntityTooSmall"),
        (["ends-with", "$key", "t"], {}, "InvalidPolicyDocument"),
        (["eq"], {}, "InvalidPolicyDocument"),
        *(
            ({name: "a/b"}, {name: "a/b"}, "NotImplemented")
            for name in ("x-amz-copy-source", "x-amz-server-side-encryption")
        ),
    ],
)
def test_form_outside_its_policy_stores_nothing(gateway, signer, bucket, condition, change, code):
    fields = sign(signer, bucket, conditions=[condition] if condition else [])
    assert post(gateway, bucket, encode(fields | change)).outcome[1] == code
    assert is_empty(gateway, bucket)


@pytest.mark.parametrize(
    ("old", "new", "code"),
    [
        ("}]}", "}, ]\n,}", None),
        ('"up/"', r'"up/"], ["eq", "\$x-ignore-a", "\\$,]\v"', None),
        ("}]}", "},,]}", "InvalidPolicyDocument"),
        ('{"expiration"', '{"conditions": [{"key": "a"}], "expiration"', "InvalidPolicyDocument"),
        ('{"expiration"', '{"expiration": "2020", "expiration"', "InvalidPolicyDocument"),
        ('{"bucket"', r'{"\u0062ucket": "other", "bucket"', "InvalidPolicyDocument"),
        ("}]}", "}, " + "[" * 9000, "InvalidPolicyDocument"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_syntax_of_a_policy(gateway, bucket, old, new, code):
    fields = sign(gateway.client(), bucket)
    text = b64decode(fields["policy"]).decode().replace("]]}", '], {"key": "up/a"}]}')
    assert old in text
    policy = b64encode(text.replace(old, new).encode())
    signature = b64encode(hmac.digest(KEY.secret.encode(), policy, "sha1"))
    fields |= {"key": "up/a", "x-ignore-a": "\\$,]\v", "policy": policy, "signature": signature}
    assert post(gateway, bucket, encode(fields)).outcome[1] == code


def test_credential_may_end_with_a_slash(gateway, s3, bucket):
    fields = sign(s3, bucket)
    credential = fields["x-amz-credential"]
    policy = b64decode(fields["policy"]).replace(b"aws4_request", b"aws4_request/")
    secret = f"AWS4{KEY.secret}".encode()
    for part in (*credential.split("/")[1:], b64encode(policy).decode()):
        secret = hmac.digest(secret, part.encode(), "sha256")
    fields |= {"policy": b64encode(policy), "x-amz-signature": secret.hex()}
    body = encode(fields | {"x-amz-credential": f"{credential}/"})
    assert post(gateway, bucket, body).status == 204


def test_unauthorized_form_stores_nothing(gateway, s3, bucket):
    for fields in (
        {"key": "k"},
        sign(s3, bucket, expires=-5),
        sign(s3, "other") | {"bucket": "other"},
        sign(gateway.client(AccessKey("form-reader", "secret-key", read_only=True)), bucket),
        sign(gateway.client(AccessKey("form-other", "secret-key", buckets=("other",))), bucket),
    ):
        assert post(gateway, bucket, encode(fields)).outcome == (403, "AccessDenied")
    assert is_empty(gateway, bucket)


def test_form_of_an_append_only_key_cannot_overwrite(gateway, bucket):
    client = gateway.client(AccessKey("form-appender", "secret-key", append_only=True))
    body = encode(sign(client, bucket))
    assert [post(gateway, bucket, body).status for _ in range(2)] == [204, 403]


def test_malformed_form_stores_nothing(gateway, s3, bucket):
    fields = sign(s3, bucket)
    body = encode(fields, bytes(700_000))
    for each in (b"", body[:-1000], body[:-4], encode(fields, last="file")):
        assert post(gateway, bucket, each).status == 400
    assert post(gateway, bucket, encode(fields), {"x-amz-acl": "public-read"}).status == 501
    assert is_empty(gateway, bucket)


async def read(body, step):
    async def chunks():
        for start in range(0, len(body), step):
            yield body[start : start + step]

    form = FormReader(TYPE["Content-Type"], chunks())
    return await form.fields(), b"".join([piece async for piece in form.file()])


NOISE = st.lists(st.sampled_from([b"\r\n", b"--", b"\r\n--edg", b'"', b"\xff"])).map(b"".join)


@given(NOISE, st.integers(1, 40), st.integers(0, 300))
def test_forms_decode_however_they_are_split(data, step, cut):
    body = encode({"A": "${filename}"}, data)
    assert asyncio.run(read(body, step)) == ({"a": "a; é.txt"}, data)
    with contextlib.suppress(S3Error):
        asyncio.run(read(body[:cut] + data + body[cut + step :], step))
