"""Fills an object store through S3, and records its index, its files and what a client reads."""

import hashlib
import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from tests.objects.postgres import running_postgres
from tests.objects.s3.gateway import PART_BYTES_MIN, Gateway
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.objects.program.directory import create_credentials

from .text import pack, pack_directory

TWO_BLOCKS = b"0123456789" * 30_000
PART = b"p" * PART_BYTES_MIN
_VERSIONED = {"Bucket": "versioned"}
LOCKED = {"Bucket": "locked"}


def export(scratch: Path) -> dict[str, Any]:
    with running_postgres() as server:
        url = server.new_database()
        postgres = _store(scratch / "postgres", url)
        dump = server.run("pg_dump", "--inserts", "--no-owner", url).stdout
    statements = [line for line in dump.splitlines() if not line.startswith(("\\", "--", "SET "))]
    postgres["dump"] = pack("\n".join(statements).encode())
    return {"sqlite": _store(scratch / "sqlite", None), "postgres": postgres}


def _store(directory: Path, index_url: str | None) -> dict[str, Any]:
    directory.mkdir()
    with Gateway(directory, index_url=index_url) as gateway:
        s3 = gateway.client()
        _create_buckets(s3)
        _put_objects(s3)
        if LEVEL > 2:
            _lock_objects(s3)
        answers = read(s3)
    create_credentials(gateway.directory)
    return {"files": pack_directory(gateway.directory), "answers": answers}


def _create_buckets(s3: Any) -> None:
    s3.create_bucket(Bucket="plain")
    s3.create_bucket(**_VERSIONED, ACL="public-read")
    s3.put_object(**_VERSIONED, Key="key", Body=b"the null version")
    s3.put_bucket_versioning(**_VERSIONED, VersioningConfiguration={"Status": "Enabled"})
    s3.put_bucket_tagging(**_VERSIONED, Tagging={"TagSet": [{"Key": "team", "Value": "a"}]})
    cors = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"], "MaxAgeSeconds": 60}
    s3.put_bucket_cors(**_VERSIONED, CORSConfiguration={"CORSRules": [cors]})
    rule = {
        "ID": "rule",
        "Status": "Enabled",
        "Filter": {"Prefix": "tmp/"},
        "Expiration": {"Days": 1},
        "NoncurrentVersionExpiration": {"NoncurrentDays": 2},
        "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 3},
    }
    s3.put_bucket_lifecycle_configuration(**_VERSIONED, LifecycleConfiguration={"Rules": [rule]})


def _put_objects(s3: Any) -> None:
    attributes = {"ContentType": "a/b", "Metadata": {"m": "1"}, "Tagging": "t=1"}
    s3.put_object(**_VERSIONED, Key="key", Body=b"inline", ACL="public-read", **attributes)
    s3.put_object(Bucket="plain", Key="dossier/été", Body=b"")
    s3.put_object(Bucket="plain", Key="file", Body=TWO_BLOCKS, ChecksumAlgorithm="SHA256")
    s3.copy_object(Bucket="plain", Key="copy", CopySource="plain/file")
    for bucket in ("plain", "versioned"):  # leaves a queued deletion, and a delete marker
        s3.put_object(Bucket=bucket, Key="deleted", Body=TWO_BLOCKS)
        s3.delete_object(Bucket=bucket, Key="deleted")
    for key in ("open", "multipart"):
        upload = {"Bucket": "plain", "Key": key}
        upload["UploadId"] = s3.create_multipart_upload(**upload, **attributes)["UploadId"]
        parts = [
            {"PartNumber": n, "ETag": s3.upload_part(**upload, PartNumber=n, Body=body)["ETag"]}
            for n, body in ((1, PART), (2, TWO_BLOCKS))
        ]
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})


def _lock_objects(s3: Any) -> None:
    s3.create_bucket(**LOCKED, ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 90}}
    configuration = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    s3.put_object_lock_configuration(**LOCKED, ObjectLockConfiguration=configuration)
    public = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    policy = {"Statement": [public | {"Resource": "arn:aws:s3:::locked/public/*"}]}
    s3.put_bucket_policy(**LOCKED, Policy=json.dumps(policy))
    until = datetime(2120, 1, 1, tzinfo=UTC)
    for key, lock in {
        "default": {},
        "compliance": {"ObjectLockMode": "COMPLIANCE", "ObjectLockRetainUntilDate": until},
        "held": {"ObjectLockLegalHoldStatus": "ON"},
    }.items():
        s3.put_object(**LOCKED, Key=key, Body=TWO_BLOCKS, **lock)


def read(s3: Any) -> dict[str, Any]:
    """Returns the answers to requests that read everything, with digests in place of bodies."""
    answers = {}

    def call(method: str, **parameters: str) -> Any:
        answer = getattr(s3, method)(**parameters)
        del answer["ResponseMetadata"]
        if "Body" in answer:
            answer["Body"] = hashlib.sha256(answer["Body"].read()).hexdigest()
        answers[" ".join((method, *parameters.values()))] = answer
        return answer

    for setting in ("acl", "versioning", "tagging", "cors", "lifecycle_configuration"):
        call(f"get_bucket_{setting}", **_VERSIONED)
    for bucket in (each["Name"] for each in call("list_buckets")["Buckets"]):
        call("list_objects_v2", Bucket=bucket)
        if bucket == LOCKED["Bucket"]:
            call("get_object_lock_configuration", **LOCKED)
            call("get_bucket_policy", **LOCKED)
        for each in call("list_object_versions", Bucket=bucket)["Versions"]:
            for method in ("get_object", "get_object_tagging", "get_object_acl"):
                call(method, Bucket=bucket, Key=each["Key"], VersionId=each["VersionId"])
        for each in call("list_multipart_uploads", Bucket=bucket).get("Uploads", ()):
            call("list_parts", Bucket=bucket, Key=each["Key"], UploadId=each["UploadId"])
    return json.loads(json.dumps(answers, default=lambda time: time.timestamp()))
