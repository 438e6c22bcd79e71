"""Lifecycle configurations, limited to expiry by age. The store applies the rules."""

import secrets
from collections.abc import Sequence
from itertools import cycle
from urllib.parse import quote

from msgspec.structs import replace

from vastskyd.objects.s3.call import LIST_BYTES_MAX, Call, Reply, empty, xml
from vastskyd.objects.s3.conditions import http_date
from vastskyd.objects.s3.documents import Children, Element, malformed, parse
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.values import KEY_BYTES_MAX, ExpiryRule, ObjectInfo, expiry_time_ms

RULES_MAX = 1000
DAYS_MAX = 1_000_000
ID_CHARACTERS_MAX = 255
MINIMUM_SIZE = "x-amz-transition-default-minimum-object-size"

# Clients compare what they read with what they wrote, so these are preserved without an effect.
_MINIMUM_SIZES = ("all_storage_classes_128K", "varies_by_storage_class")
_MINIMUM_SIZE_SETTING = "s3.lifecycle_minimum_size"
# The initials of the elements around each rule's prefix. Release 0.4.0 stores "true" or nothing.
_SYNTAX = "s3.lifecycle_prefix_element"
_SCOPES = ("Filter", "And", "Prefix")
_NONCURRENT = ("NoncurrentVersionExpiration", "NoncurrentDays")
_UPLOADS = ("AbortIncompleteMultipartUpload", "DaysAfterInitiation")


def _days(rule: Element, action: str, name: str, *others: str) -> int | None:
    element = rule.find(action)
    if element is None:
        return None
    if not element.only(name, *others).children:
        raise malformed(f"{action} is empty")
    days = element.integer(name)
    if days is not None and not 0 < days <= DAYS_MAX:
        raise S3Error("InvalidArgument", f"{name} must be from 1 to {DAYS_MAX}.")
    return days


def _prefix(rule: Element) -> bytes:
    scope = rule.find("Filter")
    if scope and rule.find("Prefix"):
        raise malformed("a Rule has both a Filter and a Prefix")
    if scope:
        scope = (scope.only("And").child("And") if scope.find("And") else scope).only("Prefix")
    return ((scope or rule).optional("Prefix") or "").encode()


def _parse_rule(rule: Element) -> ExpiryRule:
    rule.only("ID", "Status", "Prefix", "Filter", "Expiration", _NONCURRENT[0], _UPLOADS[0])
    status, expiration = rule.required("Status"), rule.find("Expiration")
    if status not in ("Enabled", "Disabled"):
        raise malformed("Status is neither Enabled nor Disabled")
    parsed = ExpiryRule(
        id=rule.optional("ID") or secrets.token_hex(8),
        prefix=_prefix(rule),
        enabled=status == "Enabled",
        days=_days(rule, "Expiration", "Days", "ExpiredObjectDeleteMarker"),
        noncurrent_days=_days(rule, *_NONCURRENT),
        upload_days=_days(rule, *_UPLOADS),
        expired_markers=expiration is not None and expiration.boolean("ExpiredObjectDeleteMarker"),
    )
    if len(parsed.id) > ID_CHARACTERS_MAX or len(parsed.prefix) > KEY_BYTES_MAX:
        raise S3Error("InvalidArgument", "A rule's ID or prefix is too long.")
    if not (parsed.days or parsed.noncurrent_days or parsed.upload_days or parsed.expired_markers):
        raise S3Error("InvalidRequest", "A rule needs at least one action.")
    return parsed


def parse_rules(configuration: Element) -> tuple[ExpiryRule, ...]:
    rules = tuple(map(_parse_rule, configuration.only("Rule").children))
    if not 0 < len(rules) <= RULES_MAX:
        raise malformed(f"a lifecycle configuration has 1 to {RULES_MAX} rules")
    if len({rule.id for rule in rules}) < len(rules):
        raise S3Error("InvalidArgument", "Rule IDs must be unique.")
    return rules


def _syntax(element: Element) -> str:
    return "".join(
        each.name[0] + _syntax(each) for each in element.children if each.name in _SCOPES
    )


def _render_rule(rule: ExpiryRule, syntax: str) -> Children:
    scope: Children = [("Prefix", rule.prefix)] if "P" in syntax else []
    for name in ("And", "Filter"):
        scope = [(name, scope)] if name[0] in syntax else scope
    expiration = [("Days", rule.days), ("ExpiredObjectDeleteMarker", rule.expired_markers or None)]
    return [
        ("ID", rule.id),
        *scope,
        ("Status", "Enabled" if rule.enabled else "Disabled"),
        ("Expiration", expiration if rule.days or rule.expired_markers else None),
        (_NONCURRENT[0], rule.noncurrent_days and [(_NONCURRENT[1], rule.noncurrent_days)]),
        (_UPLOADS[0], rule.upload_days and [(_UPLOADS[1], rule.upload_days)]),
    ]


def expiration_header(rules: Sequence[ExpiryRule], info: ObjectInfo) -> dict[str, str]:
    matching = [
        (rule.days, rule.id)
        for rule in rules
        if rule.enabled and rule.days and info.key.startswith(rule.prefix)
    ]
    if not (matching and info.is_latest):
        return {}
    days, rule_id = min(matching)
    date = http_date(expiry_time_ms(info.modified_ms, days) // 1000)
    return {"x-amz-expiration": f'expiry-date="{date}", rule-id="{quote(rule_id)}"'}


async def get_lifecycle(call: Call) -> Reply:
    settings = (await call.store.get_bucket(call.bucket)).settings
    if not settings.expiry:
        raise S3Error("NoSuchLifecycleConfiguration")
    stored = settings.extra.get(_SYNTAX) or "FP"
    syntaxes = cycle(stored.replace("true", "P").split())
    rules: Children = [("Rule", _render_rule(rule, next(syntaxes))) for rule in settings.expiry]
    size = settings.extra.get(_MINIMUM_SIZE_SETTING, _MINIMUM_SIZES[0])
    return xml("LifecycleConfiguration", rules, {MINIMUM_SIZE: size})


async def put_lifecycle(call: Call) -> Reply:
    data = await call.read(LIST_BYTES_MAX)
    configuration = parse(data, "LifecycleConfiguration", "BucketLifecycleConfiguration")
    rules = parse_rules(configuration)
    size = call.headers.get(MINIMUM_SIZE, _MINIMUM_SIZES[0])
    if size not in _MINIMUM_SIZES:
        raise S3Error("InvalidArgument", f"{MINIMUM_SIZE} must be {' or '.join(_MINIMUM_SIZES)}.")
    syntaxes = [_syntax(rule) or "-" for rule in configuration.children]
    extra = {
        _SYNTAX: "" if set(syntaxes) == {"FP"} else " ".join(syntaxes),
        _MINIMUM_SIZE_SETTING: size,
    }
    await call.store.update_bucket(
        call.bucket, lambda old: replace(old, expiry=rules, extra=old.extra | extra)
    )
    return Reply(200, {MINIMUM_SIZE: size})


async def delete_lifecycle(call: Call) -> Reply:
    await call.store.update_bucket(call.bucket, lambda old: replace(old, expiry=()))
    return empty(204)
