"""Creates, lists and deletes buckets, and configures versioning."""

import re

from msgspec.structs import replace

from vastskyd.objects.errors import BucketExistsError
from vastskyd.objects.s3 import acl, documents, policies, tags
from vastskyd.objects.s3.call import OWNER, Call, Reply, empty, xml
from vastskyd.objects.s3.conditions import iso_date
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.s3.target import parse_count
from vastskyd.objects.values import Bucket, BucketSettings, Versioning

DEFAULT_REGION = "us-east-1"
PAGE_BUCKETS_MAX = 10_000

_LOCATION = "s3.location"
_LABEL = "[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_NAME = re.compile(rf"(?=.{{3,63}}$)(?!([0-9]+\.){{3}}[0-9]+$){_LABEL}(\.{_LABEL})*")
_VERSIONING: dict[str, Versioning] = {"Enabled": "enabled", "Suspended": "suspended"}


def _region(bucket: Bucket) -> str:
    return bucket.settings.extra.get(_LOCATION, DEFAULT_REGION)


async def list_buckets(call: Call) -> Reply:
    limit = parse_count(call.query.get("max-buckets", str(PAGE_BUCKETS_MAX)), "max-buckets")
    if not 0 < limit <= PAGE_BUCKETS_MAX:
        raise S3Error("InvalidArgument", f"max-buckets must be from 1 to {PAGE_BUCKETS_MAX}.")
    buckets = [
        bucket
        for bucket in await call.store.list_buckets()
        if call.access_key
        and call.access_key.allows(bucket.name)
        and bucket.name.startswith(call.query.get("prefix", ""))
        and bucket.name > call.query.get("continuation-token", "")
        and call.query.get("bucket-region") in (None, _region(bucket))
    ]
    entries = [
        ("Bucket", [("Name", each.name), ("CreationDate", iso_date(each.created_ms // 1000))])
        for each in buckets[:limit]
    ]
    return xml(
        "ListAllMyBucketsResult",
        [
            ("Owner", OWNER),
            ("Buckets", entries),
            ("ContinuationToken", buckets[limit - 1].name if len(buckets) > limit else None),
            ("Prefix", call.query.get("prefix")),
        ],
    )


def _parse_configuration(data: bytes, settings: BucketSettings) -> BucketSettings:
    root = documents.parse(data, "CreateBucketConfiguration").only("LocationConstraint", "Tags")
    if location := root.optional("LocationConstraint"):
        if not re.fullmatch(r"[A-Za-z0-9._:-]{1,64}", location):
            raise S3Error("InvalidArgument", "The location constraint is invalid.")
        settings = replace(settings, extra={_LOCATION: location})
    if tag_set := root.find("Tags"):
        settings = replace(settings, tags=tags.parse_tag_set(tag_set, tags.BUCKET_TAGS_MAX))
    return settings


async def create_bucket(call: Call) -> Reply:
    locked = call.headers.get("x-amz-bucket-object-lock-enabled", "false").lower()
    if locked not in ("true", "false"):
        raise S3Error("InvalidArgument", "x-amz-bucket-object-lock-enabled must be true or false.")
    # With one account, these two settings are the same.
    if call.headers.get("x-amz-object-ownership") not in (
        None,
        "ObjectWriter",
        "BucketOwnerPreferred",
    ):
        raise unsupported("This object ownership")
    if not _NAME.fullmatch(call.bucket):
        raise S3Error("InvalidBucketName", "Use 3 to 63 lowercase letters, digits, . and -.")
    settings = BucketSettings(
        "locked" if locked == "true" else "off", acl.from_headers(call.headers)
    )
    if data := await call.read():
        settings = _parse_configuration(data, settings)
    try:
        await call.store.create_bucket(call.bucket, settings)
    except BucketExistsError:
        # As in us-east-1 the request can be repeated, but it does not reset the bucket's ACL.
        old = (await call.store.get_bucket(call.bucket)).settings
        if settings != BucketSettings(acl=old.acl):
            raise
    return Reply(200, {"Location": f"/{call.bucket}"})


async def head_bucket(call: Call) -> Reply:
    await policies.check_public(call, "s3:ListBucket")
    return Reply(200, {"x-amz-bucket-region": _region(await call.store.get_bucket(call.bucket))})


async def delete_bucket(call: Call) -> Reply:
    await call.store.delete_bucket(call.bucket)
    return empty(204)


async def get_location(call: Call) -> Reply:
    await policies.check_public(call, "s3:GetBucketLocation")
    region = _region(await call.store.get_bucket(call.bucket))
    return xml("LocationConstraint", "" if region == DEFAULT_REGION else region)


async def get_versioning(call: Call) -> Reply:
    state = (await call.store.get_bucket(call.bucket)).settings.versioning
    status = "Suspended" if state == "suspended" else "Enabled"
    return xml("VersioningConfiguration", [] if state == "off" else [("Status", status)])


async def put_versioning(call: Call) -> Reply:
    root = (await call.document("VersioningConfiguration")).only("Status", "MfaDelete")
    if root.optional("MfaDelete") not in (None, "Disabled"):
        raise unsupported("MFA delete")
    state = _VERSIONING.get(root.optional("Status") or "")
    if state is None:
        raise S3Error("IllegalVersioningConfigurationException")

    def change(old: BucketSettings) -> BucketSettings:
        return old if state == "enabled" and old.keeps_versions else replace(old, versioning=state)

    await call.store.update_bucket(call.bucket, change)
    return empty()
