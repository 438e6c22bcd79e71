"""Object Lock: a bucket's configuration, and the retention and legal hold of a version."""

import re
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from msgspec.structs import replace

from vastskyd.objects.errors import NoSuchKeyError
from vastskyd.objects.index.protection import require_object_lock
from vastskyd.objects.s3.call import Call, Reply, empty, names_marker, version_header, xml
from vastskyd.objects.s3.documents import Children, Element, malformed
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.values import (
    Attributes,
    DefaultRetention,
    ObjectInfo,
    Retention,
    RetentionMode,
)

HEADERS = _MODE, _UNTIL, _HOLD = (
    "x-amz-object-lock-mode",
    "x-amz-object-lock-retain-until-date",
    "x-amz-object-lock-legal-hold",
)
_MODES: dict[str | None, RetentionMode] = {"GOVERNANCE": "GOVERNANCE", "COMPLIANCE": "COMPLIANCE"}
_PERIOD_MAX = {"Days": 36_500, "Years": 100}
_DATE = re.compile(r"[0-9-]{10}T[0-9:.]{8,18}(Z|[+-][0-9:]{4,5})")
_EPOCH = datetime.fromtimestamp(0, UTC)
_MILLISECOND = timedelta(milliseconds=1)


def _mode(text: str | None, code: str) -> RetentionMode:
    if text not in _MODES:
        raise S3Error(code, "The retention mode must be GOVERNANCE or COMPLIANCE.")
    return _MODES[text]


def _retention(mode: str | None, date: str | None, code: str) -> Retention | None:
    if mode is None and date is None:
        return None
    checked = _mode(mode, code)
    with suppress(ValueError, OverflowError):
        if date and _DATE.fullmatch(date):
            if (until := datetime.fromisoformat(date).astimezone(UTC)) <= datetime.now(UTC):
                raise S3Error("InvalidArgument", "The retain-until date must be in the future.")
            return Retention(checked, (until - _EPOCH) // _MILLISECOND)
    raise S3Error(code, "Retention needs a retain-until date such as 2030-01-31T12:00:00Z.")


def _hold(status: str, code: str) -> bool:
    if status not in ("ON", "OFF"):
        raise S3Error(code, "The status of a legal hold must be ON or OFF.")
    return status == "ON"


def from_headers(headers: Mapping[str, str], attributes: Attributes) -> Attributes:
    retention = _retention(headers.get(_MODE), headers.get(_UNTIL), "InvalidArgument")
    hold = _hold(headers[_HOLD], "InvalidArgument") if _HOLD in headers else None
    return replace(attributes, retention=retention, legal_hold=hold)


def to_headers(attributes: Attributes) -> dict[str, str]:
    headers: dict[str, str] = {}
    if retention := attributes.retention:
        until = _EPOCH + retention.until_ms * _MILLISECOND
        headers[_MODE] = retention.mode
        headers[_UNTIL] = until.isoformat(timespec="milliseconds").replace("+00:00", "Z")
    if attributes.legal_hold is not None:
        headers[_HOLD] = "ON" if attributes.legal_hold else "OFF"
    return headers


def bypasses(call: Call) -> bool:
    return call.headers.get("x-amz-bypass-governance-retention", "").lower() == "true"


def _default_retention(rule: Element) -> DefaultRetention:
    default = rule.only("DefaultRetention").child("DefaultRetention").only("Mode", *_PERIOD_MAX)
    mode = _mode(default.optional("Mode"), "MalformedXML")
    periods = {unit: count for unit in _PERIOD_MAX if (count := default.integer(unit)) is not None}
    if len(periods) != 1:
        raise malformed("DefaultRetention needs either Days or Years")
    if not all(0 < count <= _PERIOD_MAX[unit] for unit, count in periods.items()):
        raise S3Error("InvalidRetentionPeriod")
    return DefaultRetention(mode, periods.get("Days", 0), periods.get("Years", 0))


async def put_configuration(call: Call) -> Reply:
    root = (await call.document("ObjectLockConfiguration")).only("ObjectLockEnabled", "Rule")
    if root.required("ObjectLockEnabled") != "Enabled":
        raise malformed("ObjectLockEnabled must be Enabled")
    default = _default_retention(rule) if (rule := root.find("Rule")) else None
    await call.store.update_bucket(
        call.bucket, lambda old: replace(old, versioning="locked", retention=default)
    )
    return empty()


async def get_configuration(call: Call) -> Reply:
    settings = (await call.store.get_bucket(call.bucket)).settings
    if settings.versioning != "locked":
        raise S3Error("ObjectLockConfigurationNotFoundError")
    fields: Children = [("ObjectLockEnabled", "Enabled")]
    if default := settings.retention:
        period = ("Days", default.days) if default.days else ("Years", default.years)
        fields.append(("Rule", [("DefaultRetention", [("Mode", default.mode), period])]))
    return xml("ObjectLockConfiguration", fields)


async def _version(call: Call, **changes: Retention | bool | None) -> ObjectInfo:
    """Returns the requested version, after applying any changes to its lock."""
    store, bucket, selector = call.store, call.bucket, call.selector
    require_object_lock((await store.get_bucket(bucket)).settings)
    try:
        if not changes:
            return await store.head(bucket, call.key, selector)
        return await store.update_attributes(
            bucket, call.key, lambda old: replace(old, **changes), selector, bypass=bypasses(call)
        )
    except NoSuchKeyError as error:
        if names_marker(error, selector):
            raise S3Error("MethodNotAllowed", "The version is a delete marker.") from None
        raise


async def _describe(call: Call, root: str, elements: Mapping[str, str]) -> Reply:
    headers = to_headers((await _version(call)).attributes)
    if not elements.keys() <= headers.keys():
        raise S3Error("NoSuchObjectLockConfiguration")
    return xml(root, [(name, headers[header]) for header, name in elements.items()])


async def get_retention(call: Call) -> Reply:
    return await _describe(call, "Retention", {_MODE: "Mode", _UNTIL: "RetainUntilDate"})


async def put_retention(call: Call) -> Reply:
    root = (await call.document("Retention", "ObjectLockRetention")).only("Mode", "RetainUntilDate")
    retention = _retention(root.optional("Mode"), root.optional("RetainUntilDate"), "MalformedXML")
    return Reply(200, version_header(await _version(call, retention=retention)))


async def get_legal_hold(call: Call) -> Reply:
    return await _describe(call, "LegalHold", {_HOLD: "Status"})


async def put_legal_hold(call: Call) -> Reply:
    root = (await call.document("LegalHold", "ObjectLockLegalHold")).only("Status")
    hold = _hold(root.required("Status"), "MalformedXML")
    return Reply(200, version_header(await _version(call, legal_hold=hold)))
