"""Translates a form into a PutObject request, so that both are authorized and stored alike."""

import re
import time
from collections.abc import AsyncIterator, Mapping
from urllib.parse import quote, urlencode

from vastskyd.objects.s3 import attributes, documents, tags
from vastskyd.objects.s3.call import Call, Reply
from vastskyd.objects.s3.connection import LINE_BYTES_MAX
from vastskyd.objects.s3.errors import S3Error, unsupported
from vastskyd.objects.s3.forms import policy
from vastskyd.objects.s3.forms.reader import FIELDS_BYTES_MAX, FormReader
from vastskyd.objects.s3.payload import OBJECT_BYTES_MAX
from vastskyd.objects.s3.routes import select_operation
from vastskyd.objects.s3.signature import FindKey
from vastskyd.objects.s3.target import to_bytes, to_text

_FEATURES = ("x-amz-", "if-")
_ONLY_IN_PUT = {"x-amz-copy-source", "x-amz-trailer", "x-amz-decoded-content-length"}
_URL = re.compile("https?://[!-~]+")


def _headers(fields: Mapping[str, str]) -> dict[str, str]:
    if refused := fields.keys() & _ONLY_IN_PUT:
        raise unsupported(f"The field {min(refused)}")
    headers = {
        name: value
        for name, value in fields.items()
        if name in attributes.STORED_HEADERS
        or (name.startswith((*_FEATURES, "content-md5")) and name not in policy.VERSION_4)
    }
    if sum(len(to_bytes(value)) for value in headers.values()) > LINE_BYTES_MAX:
        raise S3Error("MetadataTooLarge")
    if "acl" in fields:
        headers["x-amz-acl"] = fields["acl"]
    if fields.get("tagging"):
        root = documents.parse(to_bytes(fields["tagging"]), "Tagging").only("TagSet")
        tag_set = tags.parse_tag_set(root.child("TagSet"), tags.OBJECT_TAGS_MAX)
        headers["x-amz-tagging"] = urlencode(tag_set)
    return headers


async def _within(pieces: AsyncIterator[bytes], least: int, most: int) -> AsyncIterator[bytes]:
    size = 0
    async for piece in pieces:
        size += len(piece)
        if size > most:
            raise S3Error("EntityTooLarge", MaxSizeAllowed=str(most))
        yield piece
    if size < least:
        raise S3Error("EntityTooSmall", "The file is too small.", MinSizeAllowed=str(least))


def _reply(call: Call, fields: Mapping[str, str], headers: dict[str, str]) -> Reply:
    result = {"Bucket": call.bucket, "Key": to_text(call.key), "ETag": headers["ETag"]}
    redirect = fields.get("success_action_redirect") or fields.get("redirect", "")
    if _URL.fullmatch(redirect):
        url, mark, fragment = redirect.partition("#")
        query = urlencode({name.lower(): text for name, text in result.items()}, quote_via=quote)
        location = f"{url}{'&' if '?' in url else '?'}{query}{mark}{fragment}"
        return Reply(303, headers | {"Location": location})
    headers["Location"] = attributes.header_value(call.url)
    status = fields.get("success_action_status")
    if status == "201":
        body = documents.render("PostResponse", [("Location", call.url), *result.items()])
        return Reply(201, headers | {"Content-Type": "application/xml"}, body)
    return Reply(200 if status == "200" else 204, headers)


async def post_object(call: Call, find_key: FindKey) -> Reply:
    for name in call.headers:
        if name.startswith(_FEATURES):
            raise unsupported(f"The header {name[:64]}, instead of a field of the form,")
    chunks = call.payload().chunks(OBJECT_BYTES_MAX + 2 * FIELDS_BYTES_MAX, "EntityTooLarge")
    form = FormReader(call.headers.get("content-type", ""), chunks)
    fields = await form.fields() | {"bucket": call.bucket}
    if not fields.get("key"):
        raise S3Error("InvalidArgument", "The form needs the field key before the file.")
    access_key = policy.authenticate(fields, find_key)
    least, most = policy.check(fields, time.time())
    call.method, call.key, call.access_key = "PUT", to_bytes(fields["key"]), access_key
    call.headers = _headers(fields) | {"host": call.headers.get("host", "")}
    call.form_file = _within(form.file(), least, most)
    return _reply(call, fields, (await select_operation(call)(call)).headers)
