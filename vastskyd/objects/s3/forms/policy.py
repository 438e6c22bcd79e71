"""Verifies the signature of a form's policy, and checks the fields against its conditions."""

import json
import re
from base64 import b64decode
from collections.abc import Mapping
from datetime import datetime

import msgspec

from vastskyd.objects.config import AccessKey
from vastskyd.objects.s3 import checksums, policies, signature, signature_v2
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.payload import OBJECT_BYTES_MAX
from vastskyd.objects.s3.target import parse_count

VERSION_4 = ("x-amz-algorithm", "x-amz-credential", "x-amz-signature")
_VERSION_2 = ("awsaccesskeyid", "signature")
# A checksum can only make an upload fail.
_UNCONDITIONAL = {"policy", "x-amz-signature", *_VERSION_2, *checksums.HEADERS}
_TIME = re.compile(r"[0-9-]{10}T[0-9:.]{8,18}(Z|[+-][0-9:]{5})")
# Unlike JSON, Amazon's "POST Policy" allows trailing commas, and two more escapes.
_STRING_OR_LAST_COMMA = re.compile(r'("(?:[^"\\]|\\.)*"?)|,(?=\s*[]}])')
_ESCAPE = re.compile(r"\\.")
_ESCAPES = {r"\$": "$", r"\v": r"\u000b"}


class _Policy(msgspec.Struct, forbid_unknown_fields=True):
    expiration: str
    conditions: list[dict[str, str | int] | tuple[str, str | int, str | int]]


def authenticate(fields: Mapping[str, str], find_key: signature.FindKey) -> AccessKey:
    if not fields.keys() & {"policy", *VERSION_4, *_VERSION_2}:
        raise S3Error("AccessDenied", "The form needs a signed policy, in fields before the file.")
    names = _VERSION_2 if fields.keys() & _VERSION_2 else VERSION_4
    if missing := {"policy", *names} - fields.keys():
        raise S3Error(
            "InvalidArgument", f"The form needs the field {min(missing)} before the file."
        )
    if names is VERSION_4:
        return signature.verify_form(fields, find_key)
    key = find_key(fields["awsaccesskeyid"])
    return signature_v2.verify(key, [fields["policy"]], fields["signature"])


def _invalid(reason: object) -> S3Error:
    return S3Error("InvalidPolicyDocument", f"The policy is invalid: {str(reason)[:200]}.")


def _denied(reason: str) -> S3Error:
    return S3Error("AccessDenied", f"Invalid according to Policy: {reason[:200]}.")


def _parse(data: bytes) -> _Policy:
    text = _STRING_OR_LAST_COMMA.sub(r"\1", data.decode())
    text = _ESCAPE.sub(lambda found: _ESCAPES.get(found[0], found[0]), text)
    members = json.loads(text, object_pairs_hook=policies.unique)
    return msgspec.convert(members, _Policy)


def _conditions(text: str, now: float) -> list[tuple[str, str, str]]:
    try:
        policy = _parse(b64decode("".join(text.split()), validate=True))
        expires = datetime.fromisoformat(policy.expiration)
    except (ValueError, RecursionError, msgspec.DecodeError) as error:
        raise _invalid(error) from None
    if not _TIME.fullmatch(policy.expiration):
        raise _invalid("the expiration must have the form 2030-12-31T23:59:59Z")
    if not all(policy.conditions):
        raise _invalid("a condition is empty")
    if now > expires.timestamp():
        raise _denied("Policy expired")
    conditions = []
    for each in policy.conditions:
        if isinstance(each, dict):
            conditions += [("eq", f"${name}", str(value)) for name, value in each.items()]
        else:
            conditions.append((each[0].lower(), str(each[1]), str(each[2])))
    return conditions


def _satisfies(name: str, value: str, operator: str, operand: str) -> bool:
    if operator == "eq":
        return value == operand
    # Of "image/png, text/html", a browser uses the last.
    values = map(str.strip, value.split(",")) if name == "content-type" else [value]
    return all(each.startswith(operand) for each in values)


def check(fields: Mapping[str, str], now: float) -> tuple[int, int]:
    """Returns the minimum and maximum size of the file."""
    least, most = 0, OBJECT_BYTES_MAX
    unchecked = {name for name in fields if not name.startswith("x-ignore-")} - _UNCONDITIONAL
    for operator, subject, operand in _conditions(fields["policy"], now):
        if operator == "content-length-range":
            least = max(least, parse_count(subject, operator))
            most = min(most, parse_count(operand, operator))
            continue
        if operator not in ("eq", "starts-with") or not subject.startswith("$"):
            raise _invalid(f"unknown condition {operator} {subject}")
        name = subject[1:].lower()
        if not _satisfies(name, fields.get(name, ""), operator, operand):
            raise _denied(f'Policy Condition failed: ["{operator}", "{subject}", "{operand}"]')
        unchecked.discard(name)
    if unchecked:
        raise _denied(f"Extra input fields: {', '.join(sorted(unchecked))}")
    return least, most
