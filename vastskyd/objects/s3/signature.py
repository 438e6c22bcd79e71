"""Verifies AWS Signature Version 4 in the Authorization header and in presigned URLs."""

import hashlib
import hmac
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import quote, unquote_to_bytes

from vastskyd.objects.config import AccessKey
from vastskyd.objects.s3.conditions import iso_date, parse_http_date
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.s3.target import Target, to_bytes

ALGORITHM = "AWS4-HMAC-SHA256"
UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD"
SKEW_MAX_S = 15 * 60
EXPIRES_MAX_S = 7 * 24 * 3600
EXPIRED = "Request has expired"  # Uppy requests a new URL after exactly this message
PARAMETERS = tuple(
    f"X-Amz-{name}"
    for name in ("Algorithm", "Credential", "SignedHeaders", "Signature", "Date", "Expires")
)

FindKey = Callable[[str], AccessKey | None]

_EMPTY_SHA256 = hashlib.sha256().hexdigest()
_AUTHORIZATION = re.compile(
    ALGORITHM + r" +Credential=([^, ]+), *SignedHeaders=([^, ]+), *Signature=([^, ]+)"
)
_CREDENTIAL = re.compile(r"(.+)/([0-9]{8}/[!-.0-~]{0,64}/s3/aws4_request)")
_TIMESTAMP = re.compile(r"[0-9]{8}T[0-9]{6}Z")
_UNRESERVED_PATH = re.compile(r"[A-Za-z0-9/._~-]*")
_BLANKS = re.compile(r"[ \t]+")


class Signer:
    """The verified signature of a request, which seeds the signatures of its chunks."""

    __slots__ = ("_context", "_keyed_mac", "_previous", "key")

    def __init__(self, key: AccessKey, timestamp: str, scope: str) -> None:
        self.key = key
        self._keyed_mac = _keyed_mac(key.secret, scope)
        self._context = f"{timestamp}\n{scope}"
        self._previous = ""

    def matches(self, algorithm: str, subject: str, signature: str) -> bool:
        mac = self._keyed_mac.copy()
        mac.update(f"{algorithm}\n{self._context}\n{subject}".encode())
        if not (signature.isascii() and hmac.compare_digest(mac.hexdigest(), signature)):
            return False
        self._previous = signature
        return True

    def verify_chunk(self, sha256: str, signature: str) -> None:
        subject = f"{self._previous}\n{_EMPTY_SHA256}\n{sha256}"
        if not self.matches(f"{ALGORITHM}-PAYLOAD", subject, signature):
            raise S3Error("SignatureDoesNotMatch", "The signature of a chunk does not match.")

    def verify_trailer(self, sha256: str, signature: str) -> None:
        if not self.matches(f"{ALGORITHM}-TRAILER", f"{self._previous}\n{sha256}", signature):
            raise S3Error("SignatureDoesNotMatch", "The signature of the trailer does not match.")


class _Claim(NamedTuple):
    credential: str
    signed_headers: str
    signature: str
    timestamp: str
    payload_hash: str
    malformed: str
    """The error code for a malformed claim."""


@lru_cache(maxsize=256)
def _keyed_mac(secret: str, scope: str) -> hmac.HMAC:
    key = f"AWS4{secret}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    return hmac.new(key, digestmod="sha256")


@lru_cache(maxsize=16)
def _parse_timestamp(text: str) -> float | None:
    try:
        return datetime.fromisoformat(text).timestamp() if _TIMESTAMP.fullmatch(text) else None
    except ValueError:
        return None


def _header_claim(headers: Mapping[str, str], now: float) -> _Claim:
    authorization = headers["authorization"]
    if authorization.startswith("AWS "):
        raise unsupported("Signature Version 2 in the Authorization header")
    if authorization.startswith("AWS4-ECDSA-"):
        raise unsupported("Signature Version 4A")
    fields = _AUTHORIZATION.fullmatch(authorization)
    if fields is None:
        raise S3Error("AuthorizationHeaderMalformed")
    timestamp = headers.get("x-amz-date") or headers.get("date", "")
    signed_at = _parse_timestamp(timestamp)
    if signed_at is None:
        signed_at = parse_http_date(timestamp)
        if signed_at is None:
            raise S3Error("AccessDenied", "A valid Date or x-amz-date header is required.")
        timestamp = ""
    if abs(now - signed_at) > SKEW_MAX_S:
        raise S3Error("RequestTimeTooSkewed", ServerTime=iso_date(int(now)))
    timestamp = timestamp or f"{datetime.fromtimestamp(signed_at, UTC):%Y%m%dT%H%M%SZ}"
    payload_hash = headers.get("x-amz-content-sha256")
    if payload_hash is None:
        raise S3Error("InvalidRequest", "The x-amz-content-sha256 header is required.")
    malformed = "AuthorizationHeaderMalformed"
    return _Claim(fields[1], fields[2], fields[3], timestamp, payload_hash, malformed)


def _query_claim(query: Mapping[str, str], now: float) -> _Claim:
    malformed = "AuthorizationQueryParametersError"
    if not all(name in query for name in PARAMETERS):
        raise S3Error(malformed, f"A presigned URL requires {', '.join(PARAMETERS)}.")
    algorithm, credential, signed, signature, timestamp, expires = map(
        query.__getitem__, PARAMETERS
    )
    signed_at = _parse_timestamp(timestamp)
    if algorithm != ALGORITHM or signed_at is None or not re.fullmatch("-?[0-9]{1,18}", expires):
        raise S3Error(malformed)
    if int(expires) > EXPIRES_MAX_S:
        raise S3Error("AccessDenied", f"X-Amz-Expires must be at most {EXPIRES_MAX_S} seconds.")
    if now > signed_at + int(expires):
        raise S3Error("AccessDenied", EXPIRED)
    if now < signed_at - SKEW_MAX_S:
        raise S3Error("AccessDenied", "The request is not valid yet.")
    payload_hash = query.get("X-Amz-Content-Sha256", UNSIGNED_PAYLOAD)
    return _Claim(credential, signed, signature, timestamp, payload_hash, malformed)


def _canonical_query(query: Mapping[str, str]) -> str:
    pairs = sorted(
        (quote(to_bytes(name), safe=""), quote(to_bytes(value), safe=""))
        for name, value in query.items()
        if name != "X-Amz-Signature"
    )
    return "&".join(map("=".join, pairs))


def _canonical_headers(headers: Mapping[str, str], signed_headers: str) -> str:
    names = signed_headers.split(";")
    signed = set(names)
    for name in headers:
        if name not in signed and (
            name == "host" or (name.startswith("x-amz-") and name != "x-amz-content-sha256")
        ):
            raise S3Error("AccessDenied", f"The header {name} is not signed.")
    if len(signed) != len(names):
        raise S3Error("InvalidArgument", "SignedHeaders lists a header more than once.")
    text = "".join([f"{name}:{headers.get(name, '')}\n" for name in names])
    return _BLANKS.sub(" ", text) if "  " in text or "\t" in text else text


def _canonical_paths(path: str) -> tuple[str, ...]:
    """Returns the canonical path, and the path as sent, which clients such as curl sign."""
    if _UNRESERVED_PATH.fullmatch(path):
        return (path,)
    return quote(unquote_to_bytes(to_bytes(path))), path


def verify_form(fields: Mapping[str, str], find_key: FindKey) -> AccessKey:
    # The AWS SDK for .NET appended a slash.
    credential = _CREDENTIAL.fullmatch(fields["x-amz-credential"].removesuffix("/"))
    if credential is None or fields["x-amz-algorithm"] != ALGORITHM:
        raise S3Error("InvalidArgument", "x-amz-credential or x-amz-algorithm is invalid.")
    if (key := find_key(credential[1])) is None:
        raise S3Error("InvalidAccessKeyId")
    mac = _keyed_mac(key.secret, credential[2]).copy()
    mac.update(to_bytes(fields["policy"]))
    if not hmac.compare_digest(mac.hexdigest().encode(), to_bytes(fields["x-amz-signature"])):
        raise S3Error("SignatureDoesNotMatch")
    return key


def authenticate(
    method: str, target: Target, headers: Mapping[str, str], find_key: FindKey, now: float
) -> Signer | None:
    """Returns None for an anonymous request. Header names are in lowercase."""
    query = target.query
    presigned = bool(query) and any(name in query for name in PARAMETERS)
    if "authorization" in headers:
        if presigned:
            raise S3Error("InvalidArgument", "Only one authentication mechanism is allowed.")
        claim = _header_claim(headers, now)
    elif presigned:
        claim = _query_claim(query, now)
    else:
        return None
    credential = _CREDENTIAL.fullmatch(claim.credential)
    if credential is None or credential[2][:8] != claim.timestamp[:8]:
        expected = f"KEY/{claim.timestamp[:8]}/REGION/s3/aws4_request"
        raise S3Error(claim.malformed, f"The credential must have the form {expected}.")
    key = find_key(credential[1])
    if key is None:
        raise S3Error("InvalidAccessKeyId")
    signer = Signer(key, claim.timestamp, credential[2])
    rest = (
        f"{_canonical_query(query) if query else ''}\n"
        f"{_canonical_headers(headers, claim.signed_headers)}\n"
        f"{claim.signed_headers}\n{claim.payload_hash}"
    )
    for path in _canonical_paths(target.path):
        digest = hashlib.sha256(to_bytes(f"{method}\n{path}\n{rest}")).hexdigest()
        if signer.matches(ALGORITHM, digest, claim.signature):
            return signer
    raise S3Error("SignatureDoesNotMatch")
