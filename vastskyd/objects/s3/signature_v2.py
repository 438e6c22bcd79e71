"""Verifies Signature Version 2, which boto3 uses by default for presigned URLs and forms."""

import hmac
import re
from base64 import b64encode
from collections.abc import Iterable
from urllib.parse import quote

from vastskyd.objects.config import AccessKey
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.signature import EXPIRED, FindKey
from vastskyd.objects.s3.target import SUBRESOURCES, Target, to_bytes

# Clients sign only the older subresources. Requiring all of them keeps the holder of an upload URL
# from adding a newer one, such as ?retention.
_SIGNED = SUBRESOURCES | {"partNumber", "uploadId", "versionId"}


def verify(key: AccessKey | None, texts: Iterable[str], signature: str) -> AccessKey:
    if key is None:
        raise S3Error("InvalidAccessKeyId")
    for text in texts:
        expected = b64encode(hmac.digest(key.secret.encode(), to_bytes(text), "sha1"))
        if hmac.compare_digest(expected, to_bytes(signature)):
            return key
    raise S3Error("SignatureDoesNotMatch")


def _is_signed(name: str) -> bool:
    return name in _SIGNED or name.startswith("response-")


def _resources(target: Target) -> set[str]:
    signed = sorted(each for each in target.query.items() if _is_signed(each[0]))
    query = "&".join(f"{name}={value}" if value else name for name, value in signed)
    # The values are not escaped, so one could absorb the parameter that follows it.
    if sum(_is_signed(each.partition("=")[0]) for each in query.split("&")) != len(signed):
        return set()
    bucket = f"/{quote(to_bytes(target.bucket))}"
    paths = {bucket * target.is_hosted + target.path, f"{bucket}/{quote(target.key)}"}
    return {f"{path}?{query}" if query else path for path in paths}


def authenticate(
    method: str, target: Target, headers: dict[str, str], find_key: FindKey, now: float
) -> AccessKey:
    """Removes its parameters from the query. `headers` must include the x-amz- parameters."""
    query = target.query
    key_id, signature, expires = (
        query.pop(n, "") for n in ("AWSAccessKeyId", "Signature", "Expires")
    )
    if not (signature and re.fullmatch("[0-9]{1,18}", expires)):
        raise S3Error("AccessDenied", "The URL requires AWSAccessKeyId, Signature and Expires.")
    if now > int(expires):
        raise S3Error("AccessDenied", EXPIRED)
    for name in query.keys() & {"content-md5", "content-type"}:
        headers.setdefault(name, query.pop(name))
    if any(":" in name or "\n" in name + value for name, value in headers.items()):
        raise S3Error("AccessDenied", "A signed parameter is not a valid header.")
    amz = "".join(f"{n}:{headers[n].strip()}\n" for n in sorted(headers) if n.startswith("x-amz-"))
    texts = (
        f"{method}\n{headers.get('content-md5', '')}\n{content_type}\n{expires}\n{amz}{resource}"
        for resource in _resources(target)
        # Browsers add a type. As in version 4, it is restricted only if the signer gave one.
        for content_type in (headers.get("content-type", ""), "")
    )
    return verify(find_key(key_id), texts, signature)
