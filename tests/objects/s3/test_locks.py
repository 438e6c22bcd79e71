"""Object Lock and append-only access keys, as boto3 uses them."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.objects.s3.gateway import refused
from vastskyd.objects.config import AccessKey
from vastskyd.objects.index import protection
from vastskyd.objects.values import Attributes, BucketSettings, DefaultRetention

UNTIL, MORE = datetime(2140, 1, 1, tzinfo=UTC), timedelta(days=1, milliseconds=123)
BYPASS = {"BypassGovernanceRetention": True}


def denied():
    return refused(403, "AccessDenied")


def set_versioning(s3, bucket, status):
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def configure(s3, bucket, **default):
    rule = {"Rule": {"DefaultRetention": default}} if default else {}
    configuration = {"ObjectLockEnabled": "Enabled", **rule}
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=configuration)
    return configuration


def put(s3, bucket, mode=None, **more):
    lock = {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": UNTIL} if mode else {}
    created = s3.put_object(Bucket=bucket, Key="k", Body=bytes(20_000), **lock, **more)
    return {"Bucket": bucket, "Key": "k", "VersionId": created.get("VersionId", "null")}


def upload(s3, bucket, **more):
    at = {"Bucket": bucket, "Key": "k"}
    at["UploadId"] = s3.create_multipart_upload(**at, **more)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**at, PartNumber=1, Body=b"x")["ETag"]}
    s3.complete_multipart_upload(**at, MultipartUpload={"Parts": [part]})


def copy(s3, bucket, **more):
    source = {"CopySource": f"{bucket}/k", "MetadataDirective": "REPLACE"}
    s3.copy_object(Bucket=bucket, Key="k", **source, **more)


def lock(mode, **period):
    until = datetime.now(UTC) + timedelta(**period)
    return {"ObjectLockMode": mode, "ObjectLockRetainUntilDate": until}


@pytest.fixture
def locked(s3, bucket):
    s3.create_bucket(Bucket=f"{bucket}-locked", ObjectLockEnabledForBucket=True)
    return f"{bucket}-locked"


@pytest.fixture(scope="module")
def appender(gateway):
    return gateway.client(AccessKey("appender", "appender-secret", append_only=True))


def test_lock_needs_versioning_and_is_permanent(s3, bucket):
    with refused(404, "ObjectLockConfigurationNotFoundError"):
        s3.get_object_lock_configuration(Bucket=bucket)
    with refused(409, "InvalidBucketState"):
        configure(s3, bucket)
    with refused(409, "BucketAlreadyOwnedByYou"):
        s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    for write in (put, upload):
        with refused(400, "InvalidRequest"):
            write(s3, bucket, ObjectLockLegalHoldStatus="ON")
    set_versioning(s3, bucket, "Enabled")
    sent = configure(s3, bucket, Mode="GOVERNANCE", Years=2)
    set_versioning(s3, bucket, "Enabled")
    with refused(409, "InvalidBucketState"):
        set_versioning(s3, bucket, "Suspended")
    assert s3.get_object_lock_configuration(Bucket=bucket)["ObjectLockConfiguration"] == sent
    assert s3.get_bucket_versioning(Bucket=bucket)["Status"] == "Enabled"


@pytest.mark.parametrize(
    ("mode", "other", "options"),
    [("COMPLIANCE", "GOVERNANCE", BYPASS), ("GOVERNANCE", "COMPLIANCE", {})],
)
def test_retention_can_only_be_extended(s3, locked, mode, other, options):
    version = put(s3, locked, mode)
    longer = {"Mode": mode, "RetainUntilDate": UNTIL + MORE}
    s3.put_object_retention(**version, Retention=longer)
    for retention in ({}, longer | {"Mode": other}, longer | {"RetainUntilDate": UNTIL}):
        with denied():
            s3.put_object_retention(**version, Retention=retention, **options)
    s3.delete_object_tagging(**version)
    marker = s3.delete_object(Bucket=locked, Key="k")["VersionId"]
    with denied():
        s3.delete_object(**version, **options)
    batch = {
        "Objects": [{"Key": "k", "VersionId": each} for each in (version["VersionId"], marker)]
    }
    result = s3.delete_objects(Bucket=locked, Delete=batch, **options)
    assert [each["Code"] for each in result["Errors"]] == ["AccessDenied"]
    assert s3.get_object_retention(Bucket=locked, Key="k")["Retention"] == longer


def test_bypass_overrides_governance_but_not_a_legal_hold(s3, locked):
    version = put(s3, locked, "GOVERNANCE", ObjectLockLegalHoldStatus="ON")
    with denied():
        s3.delete_object(**version, **BYPASS)
    s3.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
    assert s3.get_object_legal_hold(**version)["LegalHold"] == {"Status": "OFF"}
    s3.delete_object(**version, **BYPASS)
    s3.delete_bucket(Bucket=locked)


@pytest.mark.parametrize("write", [put, upload, copy])
def test_every_new_version_gets_the_default_retention(s3, locked, write):
    configure(s3, locked, Mode="COMPLIANCE", Days=3)
    assert s3.head_object(**put(s3, locked, "GOVERNANCE"))["ObjectLockRetainUntilDate"] == UNTIL
    write(s3, locked)
    head = s3.head_object(Bucket=locked, Key="k")
    assert head["ObjectLockMode"] == "COMPLIANCE"
    assert (head["ObjectLockRetainUntilDate"] - head["LastModified"]).days == 3


def test_copy_has_the_requested_lock_instead_of_the_original_one(s3, locked):
    source, at = put(s3, locked, "COMPLIANCE"), {"Bucket": locked, "Key": "copy"}
    s3.copy_object(**at, CopySource=source, ObjectLockLegalHoldStatus="ON")
    assert s3.head_object(**at)["ObjectLockLegalHoldStatus"] == "ON"
    with refused(404, "NoSuchObjectLockConfiguration"):
        s3.get_object_retention(**at)


@pytest.mark.parametrize(
    "date",
    ["", "2140-01-01", "2140-13-01T00:00:00Z", "2020-01-01T00:00:00Z", "9999-12-31T23:59:59-10:00"],
)
def test_invalid_date_is_refused(gateway, locked, date):
    headers = {"x-amz-object-lock-mode": "COMPLIANCE", "x-amz-object-lock-retain-until-date": date}
    assert gateway.request("PUT", f"/{locked}/k", headers).outcome == (400, "InvalidArgument")


@pytest.mark.parametrize("suspended", [False, True])
def test_append_only_key_replaces_nothing_without_versioning(s3, appender, bucket, suspended):
    if suspended:
        set_versioning(s3, bucket, "Suspended")
    put(appender, bucket, Metadata={"first": "1"})
    for write in (put, upload, copy):
        with denied():
            write(appender, bucket)
    with denied():
        appender.delete_object(Bucket=bucket, Key="k")
    assert appender.head_object(Bucket=bucket, Key="k")["Metadata"] == {"first": "1"}


def test_append_only_key_adds_versions_and_locks_but_removes_none(appender, locked):
    unlocked, version = put(appender, locked), put(appender, locked, "GOVERNANCE")
    appender.delete_object(Bucket=locked, Key="k")
    appender.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    longer = {"Mode": "GOVERNANCE", "RetainUntilDate": UNTIL + MORE}
    appender.put_object_retention(**version, Retention=longer)
    for request in (
        lambda: appender.delete_object(**unlocked),
        lambda: appender.put_object_acl(**unlocked, ACL="public-read"),
        lambda: appender.put_object_retention(**version, Retention={}, **BYPASS),
        lambda: appender.put_object_legal_hold(**version, LegalHold={"Status": "OFF"}),
    ):
        with denied():
            request()


@pytest.mark.parametrize("write", [put, upload, copy])
def test_append_only_key_cannot_undercut_the_default_retention(s3, appender, locked, write):
    configure(s3, locked, Mode="COMPLIANCE", Days=30)
    put(appender, locked)
    for weak in (lock("GOVERNANCE", days=31), lock("COMPLIANCE", days=29)):
        with denied():
            write(appender, locked, **weak)
    write(appender, locked, **lock("COMPLIANCE", days=30, minutes=-5))  # the client's clock
    head = s3.head_object(Bucket=locked, Key="k")
    assert head["ObjectLockRetainUntilDate"] - head["LastModified"] == timedelta(days=30)


def test_upload_of_an_append_only_key_gets_the_default_of_its_completion(s3, appender, locked):
    at = {"Bucket": locked, "Key": "k"}
    at["UploadId"] = appender.create_multipart_upload(**at, **lock("GOVERNANCE", days=1))[
        "UploadId"
    ]
    part = {"PartNumber": 1, "ETag": appender.upload_part(**at, PartNumber=1, Body=b"x")["ETag"]}
    configure(s3, locked, Mode="COMPLIANCE", Days=30)
    appender.complete_multipart_upload(**at, MultipartUpload={"Parts": [part]})
    head = s3.head_object(Bucket=locked, Key="k")
    assert head["ObjectLockMode"] == "COMPLIANCE"
    assert (head["ObjectLockRetainUntilDate"] - head["LastModified"]).days == 30


@pytest.mark.parametrize(("default_days", "most_days"), [(0, 366), (30, 366), (900, 900)])
def test_compliance_locks_of_an_append_only_key_are_bounded(
    s3, appender, locked, default_days, most_days
):
    def extend(days):
        mode, until = lock("COMPLIANCE", days=days).values()
        appender.put_object_retention(
            **unlocked, Retention={"Mode": mode, "RetainUntilDate": until}
        )

    unlocked = put(s3, locked)
    if default_days:
        configure(s3, locked, Mode="COMPLIANCE", Days=default_days)
    for write in (put, upload):
        with denied():
            write(appender, locked, **lock("COMPLIANCE", days=most_days + 1))
    with denied():
        extend(most_days + 1)
    extend(most_days)
    appender.put_object_legal_hold(**put(s3, locked, "COMPLIANCE"), LegalHold={"Status": "ON"})


@pytest.mark.parametrize(
    ("start", "years", "end"),
    [
        ("2026-12-29", 1, "2027-12-29"),
        ("2027-12-29", 100, "2127-12-29"),
        ("2028-02-29", 1, "2029-03-01"),
        ("2028-02-29", 4, "2032-02-29"),
    ],
)
def test_default_retention_counts_calendar_years_and_whole_seconds(start, years, end):
    start_ms, end_ms = (
        int(datetime.fromisoformat(f"{day}T12:00Z").timestamp()) * 1000 for day in (start, end)
    )
    settings = BucketSettings("locked", retention=DefaultRetention("GOVERNANCE", years=years))
    attributes = protection.for_new_version(settings, Attributes(), start_ms + 999)
    assert attributes.retention.until_ms == end_ms


def test_append_only_key_changes_no_bucket(appender, bucket):
    appender.create_bucket(Bucket=bucket)
    for request in (
        lambda: appender.create_bucket(Bucket=f"{bucket}-new"),
        lambda: appender.delete_bucket(Bucket=bucket),
        lambda: appender.put_bucket_acl(Bucket=bucket, ACL="public-read"),
        lambda: appender.delete_bucket_lifecycle(Bucket=bucket),
        lambda: set_versioning(appender, bucket, "Suspended"),
        lambda: configure(appender, bucket),
    ):
        with denied():
            request()
