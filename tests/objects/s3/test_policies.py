"""Bucket policies."""

import contextlib
import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.objects.s3.gateway import refused
from vastskyd.objects.config import AccessKey
from vastskyd.objects.s3 import policies
from vastskyd.objects.s3.errors import S3Error

ARN = "arn:aws:s3:::BUCKET"
READ = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{ARN}/*"}
LIST = READ | {"Principal": {"AWS": ["*"]}, "Action": ["s3:ListBucket"], "Resource": [ARN]}


def document(bucket, *statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements}).replace("BUCKET", bucket)


@pytest.fixture
def anonymous(gateway, bucket):
    for key in (b"public/a", b"public/\n", b"publicity", b"x/public/a", b"[a].png", b"a.png"):
        gateway.run(gateway.store.put(bucket, key, b"data"))
    return lambda *suffixes, method="GET": {
        gateway.request(method, f"/{bucket}{each}", key=None).status for each in suffixes
    }


def test_public_prefix(s3, bucket, anonymous):
    text = document(bucket, READ | {"Resource": [f"{ARN}/public/*", f"{ARN}/[a].pn?"]})
    s3.put_bucket_policy(Bucket=bucket, Policy=text)
    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == text
    assert s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    assert anonymous("/public/a", "/public/%0A", "/%5Ba%5D.png") == {200}
    assert anonymous("/publicity", "/x/public/a", "/a.png", "/public/../a.png") == {403}
    assert anonymous("/public/a?versionId=null", "/public/a?tagging", "/public/missing") == {403}
    assert anonymous("", "?prefix=public/", "?policy", "?location") == {403}
    for method in ("PUT", "DELETE"):
        assert anonymous("/public/a", "?policy", method=method) == {403}
    s3.delete_bucket_policy(Bucket=bucket)
    assert anonymous("/public/a") == {403}
    assert not s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]["IsPublic"]
    with refused(404, "NoSuchBucketPolicy"):
        s3.get_bucket_policy(Bucket=bucket)


def test_public_listing_of_a_prefix(s3, bucket, anonymous):
    text = document(
        bucket,
        LIST | {"Condition": {"StringLike": {"s3:prefix": "public/*"}}},
        LIST | {"Condition": {"StringEquals": {"S3:Prefix": ["x*"]}}},
        LIST | {"Action": "s3:GetBucketLocation"},
    )
    s3.put_bucket_policy(Bucket=bucket, Policy=text)
    assert anonymous("?prefix=public/", "?list-type=2&prefix=x*", "?location") == {200}
    assert anonymous("", "?prefix=public", "?prefix=x", "?versions&prefix=public/") == {403}
    assert anonymous("/public/a", "/missing", "/missing?prefix=public/") == {403}
    assert anonymous("/public/missing") == {404}


def test_public_versions(s3, bucket, anonymous):
    statements = (
        READ | {"Action": "s3:GetObjectVersion"},
        LIST | {"Action": "s3:ListBucketVersions"},
    )
    s3.put_bucket_policy(Bucket=bucket, Policy=document(bucket, *statements))
    assert anonymous("?versions", "/a.png?versionId=null") == {200}
    assert anonymous("", "/a.png") == {403}


@pytest.mark.parametrize(
    ("change", "status"),
    [
        ({"Effect": "Deny"}, 501),
        ({"Principal": {"AWS": "arn:aws:iam::1:root"}}, 501),
        ({"Action": ["s3:GetObject", "s3:PutObject"]}, 501),
        ({"Action": "s3:Get*"}, 501),
        ({"NotResource": f"{ARN}/secret"}, 501),
        ({"Resource": ARN + "/${aws:username}/*"}, 501),
        ({"Condition": {"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}}}, 501),
        ({"Condition": {"StringLike": {"aws:Referer": "a"}}}, 501),
        ({"Condition": {"StringLike": {"s3:prefix": "a"}}}, 400),
        ({"Resource": f"{ARN}-other/*"}, 400),
        ({"Resource": ARN}, 400),
        ({"Resource": []}, 400),
        ({"Effect": "Deny", "REPEATED": "Allow"}, 400),
    ],
)
def test_unenforced_policy_is_not_stored(gateway, bucket, change, status):
    body = document(bucket, READ, READ | change).replace("REPEATED", "Effect").encode()
    assert gateway.request("PUT", f"/{bucket}?policy", body=body).status == status
    assert gateway.request("GET", f"/{bucket}?policy").status == 404


@pytest.mark.parametrize("body", [b"", b"\xff", b"[]", b"{}", b"[" * 20000], ids=range(5))
def test_malformed_policy(gateway, bucket, body):
    response = gateway.request("PUT", f"/{bucket}?policy", body=body)
    assert response.outcome == (400, "MalformedPolicy")


@pytest.mark.parametrize("limit", ["read_only", "append_only"])
def test_limited_key_cannot_publish(gateway, bucket, limit):
    key = gateway.keys[limit] = AccessKey(limit, "secret-key", **{limit: True})
    body = document(bucket, READ).encode()
    assert gateway.request("PUT", f"/{bucket}?policy", body=body, key=key).status == 403


WORDS = st.sampled_from(["*", "AWS", "StringLike", "s3:prefix", f"{ARN}/[]\\*", ""])


@given(
    st.sampled_from([*READ, "Condition"]),
    st.recursive(
        WORDS | st.none(), lambda each: st.lists(each) | st.dictionaries(WORDS, each), max_leaves=3
    ),
)
def test_fuzzed_statements(name, value):
    with contextlib.suppress(S3Error):
        policies.parse(document("b", LIST | {name: value}), "b")
