"""Access control lists, limited to the equivalents of `private` and `public-read`."""

from collections.abc import Mapping

from msgspec.structs import replace

from vastskyd.objects.s3 import documents
from vastskyd.objects.s3.call import OWNER, OWNER_ID, Call, Reply, empty, version_header, xml
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.values import Acl

_ALL_USERS = "http://acs.amazonaws.com/groups/global/AllUsers"
_GRANTEE = 'Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type='
_CANNED: dict[str, Acl] = {
    "private": "private",
    "public-read": "public-read",
    # The bucket's owner is also the object's.
    "bucket-owner-read": "private",
    "bucket-owner-full-control": "private",
}


def from_headers(headers: Mapping[str, str]) -> Acl:
    name = headers.get("x-amz-acl") or "private"
    if name not in _CANNED:
        raise unsupported(f"The canned ACL {name[:64]}")
    return _CANNED[name]


def parse_policy(data: bytes) -> Acl:
    policy = documents.parse(data, "AccessControlPolicy").only("Owner", "AccessControlList")
    owner = policy.find("Owner")
    if owner and owner.optional("ID") not in (None, OWNER_ID):
        raise unsupported("Changing the owner")
    grants = set()
    for grant in policy.child("AccessControlList").only("Grant").children:
        grantee = grant.only("Grantee", "Permission").child("Grantee")
        grants.add(
            (grantee.optional("ID") or grantee.optional("URI"), grant.required("Permission"))
        )
    if grants - {(_ALL_USERS, "READ")} != {(OWNER_ID, "FULL_CONTROL")}:
        raise unsupported("An ACL other than private or public-read")
    return "public-read" if len(grants) == 2 else "private"


async def _requested(call: Call) -> Acl:
    data = await call.read()
    if bool(data) == ("x-amz-acl" in call.headers):
        raise S3Error("InvalidRequest", "Specify either an x-amz-acl header or an ACL document.")
    return parse_policy(data) if data else from_headers(call.headers)


def _policy(acl: Acl, headers: Mapping[str, str] | None = None) -> Reply:
    grants: documents.Children = []
    if acl == "public-read":
        grantee = (f'{_GRANTEE}"Group"', [("URI", _ALL_USERS)])
        grants.append(("Grant", [grantee, ("Permission", "READ")]))
    grants.append(
        ("Grant", [(f'{_GRANTEE}"CanonicalUser"', OWNER), ("Permission", "FULL_CONTROL")])
    )
    return xml("AccessControlPolicy", [("Owner", OWNER), ("AccessControlList", grants)], headers)


async def get_bucket_acl(call: Call) -> Reply:
    return _policy((await call.store.get_bucket(call.bucket)).settings.acl)


async def put_bucket_acl(call: Call) -> Reply:
    acl = await _requested(call)
    await call.store.update_bucket(call.bucket, lambda old: replace(old, acl=acl))
    return empty()


async def get_object_acl(call: Call) -> Reply:
    info = await call.store.head(call.bucket, call.key, call.selector)
    return _policy(info.attributes.acl, version_header(info))


async def put_object_acl(call: Call) -> Reply:
    acl = await _requested(call)
    info = await call.store.update_attributes(
        call.bucket, call.key, lambda old: replace(old, acl=acl), call.selector
    )
    return Reply(200, version_header(info))
