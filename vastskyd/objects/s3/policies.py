"""Bucket policies, limited to statements that let everyone read or list."""

import fnmatch
import json
import re
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from vastskyd.objects.s3.call import Call, Reply, empty, xml
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.values import KEY_BYTES_MAX, Bucket

POLICY_BYTES_MAX = 20 * 1024

_SETTING = "s3.policy"
_LISTINGS = {"s3:listbucket", "s3:listbucketversions"}
_BUCKET_ACTIONS = {*_LISTINGS, "s3:getbucketlocation"}
_OBJECT_ACTIONS = {"s3:getobject", "s3:getobjectversion"}
_EVERYONE = ("*", {"AWS": "*"}, {"AWS": ["*"]})


class _Grant(NamedTuple):
    actions: set[str]
    patterns: list[re.Pattern[str]]
    """All must match the object's key, or the prefix of the listing."""


def _malformed(reason: str) -> S3Error:
    return S3Error("MalformedPolicy", f"The policy is invalid: {reason}.")


def _unenforced(what: str) -> S3Error:
    return unsupported(f"A policy can only allow everyone to read and list. {what[:100]}")


def unique(pairs: Sequence[tuple[str, object]]) -> dict[str, object]:
    """Returns the members of a JSON object. A repeated one would cancel the earlier one."""
    if len(members := dict(pairs)) < len(pairs):
        raise ValueError("an element is repeated")
    return members


def _members(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Condition keys, the only names with a colon, ignore case."""
    return unique([(name.lower() if ":" in name else name, value) for name, value in pairs])


def _object(value: object, *names: str) -> dict[str, object]:
    if not isinstance(value, dict):
        raise _malformed(f"expected an object with {names[0]}")
    if others := value.keys() - names:
        raise _unenforced(min(others))
    return value


def _strings(parent: dict[str, object], name: str) -> list[str]:
    value = parent.get(name)
    values = value if isinstance(value, list) else [value]
    texts = [each for each in values if isinstance(each, str)]
    if not texts or texts != values:
        raise _malformed(f"{name} must be a string or a list of strings")
    if any("${" in each for each in texts):
        raise _unenforced("A variable")
    return texts


def _any_of(texts: list[str], *, wildcards: bool) -> re.Pattern[str]:
    """Compiles the alternatives with fnmatch, whose expressions do not backtrack exponentially."""
    literal = r"\[" if wildcards else r"[\[*?]"
    return re.compile("|".join(fnmatch.translate(re.sub(literal, r"[\g<0>]", t)) for t in texts))


def _parse_statement(value: object, bucket: str) -> list[_Grant]:
    statement = _object(value, "Effect", "Principal", "Action", "Resource", "Condition", "Sid")
    if statement.get("Effect") not in ("Allow", "Deny") or "Principal" not in statement:
        raise _malformed("a statement needs an Effect and a Principal")
    if statement["Effect"] != "Allow" or statement["Principal"] not in _EVERYONE:
        raise _unenforced("Deny, or a Principal other than *,")
    actions = set(map(str.lower, _strings(statement, "Action")))
    if others := actions - _BUCKET_ACTIONS - _OBJECT_ACTIONS:
        raise _unenforced(f"The action {min(others)}")
    conditions = _object(statement.get("Condition", {}), "StringEquals", "StringLike")
    prefixes = [
        _any_of(_strings(_object(each, "s3:prefix"), "s3:prefix"), wildcards=name == "StringLike")
        for name, each in conditions.items()
    ]
    if prefixes and actions - _LISTINGS:
        raise _malformed("s3:prefix applies only to listings")
    arn, resources = f"arn:aws:s3:::{bucket}", _strings(statement, "Resource")
    if any(each.partition("/")[0] != arn for each in resources):
        raise _malformed(f"a Resource must be {arn} or {arn}/PATTERN")
    grants = [_Grant(actions & _BUCKET_ACTIONS, prefixes)] if arn in resources else []
    if keys := [each.partition("/")[2] for each in resources if each != arn]:
        grants.append(_Grant(actions & _OBJECT_ACTIONS, [_any_of(keys, wildcards=True)]))
    if idle := actions.difference(*(grant.actions for grant in grants)):
        raise _malformed(f"{min(idle)} applies to no Resource of its statement")
    return grants


@lru_cache(maxsize=256)
def parse(text: str, bucket: str) -> list[_Grant]:
    try:
        policy = _object(json.loads(text, object_pairs_hook=_members), "Statement", "Version", "Id")
    except (ValueError, RecursionError):
        raise _malformed("it is not JSON, or repeats an element") from None
    if policy.get("Version") not in (None, "2008-10-17", "2012-10-17"):
        raise _malformed("the Version must be 2012-10-17")
    if not (value := policy.get("Statement")):
        raise _malformed("it has no Statement")
    statements = value if isinstance(value, list) else [value]
    return [grant for each in statements for grant in _parse_statement(each, bucket)]


def _is_public(bucket: Bucket, action: str, subject: str) -> bool:
    if action in _LISTINGS and bucket.settings.acl == "public-read":
        return True
    text = bucket.settings.extra.get(_SETTING)
    return any(
        action in grant.actions and all(each.match(subject) for each in grant.patterns)
        for grant in (parse(text, bucket.name) if text else ())
    )


async def check_public(call: Call, action: str, subject: str = "") -> None:
    """Admits an anonymous request only if the bucket's ACL or policy allows the action."""
    if call.access_key:
        return
    bucket = await call.store.get_bucket(call.bucket)
    if len(subject) > KEY_BYTES_MAX or not _is_public(bucket, action.lower(), subject):
        raise S3Error("AccessDenied")


async def get_policy(call: Call) -> Reply:
    text = (await call.store.get_bucket(call.bucket)).settings.extra.get(_SETTING)
    if not text:
        raise S3Error("NoSuchBucketPolicy")
    return Reply(200, {"Content-Type": "application/json"}, text.encode())


async def get_status(call: Call) -> Reply:
    settings = (await call.store.get_bucket(call.bucket)).settings
    is_public = settings.acl == "public-read" or bool(settings.extra.get(_SETTING))
    return xml("PolicyStatus", [("IsPublic", is_public)])


async def set_policy(call: Call) -> Reply:
    text = ""
    if call.method == "PUT":
        try:
            text = (await call.read(POLICY_BYTES_MAX)).decode()
        except UnicodeDecodeError:
            raise _malformed("it is not UTF-8") from None
        parse(text, call.bucket)
    await call.store.update_bucket(
        call.bucket, lambda old: replace(old, extra=old.extra | {_SETTING: text})
    )
    return empty(204)
