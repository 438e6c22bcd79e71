"""Serves a store over S3: authenticates a request, runs its operation and sends the reply."""

import contextlib
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass

from aiohttp import web

from vastskyd.objects.errors import InvalidArgumentError, NoSuchBucketError, StoreError
from vastskyd.objects.s3 import buckets, checksums, cors, signature, signature_v2
from vastskyd.objects.s3.call import Call, Reply, Stream
from vastskyd.objects.s3.connection import HEAD_BYTES_MAX, HEADERS_MAX, Limits, Server, error_reply
from vastskyd.objects.s3.errors import S3Error, translate
from vastskyd.objects.s3.forms.upload import post_object
from vastskyd.objects.s3.routes import select_operation
from vastskyd.objects.s3.target import Target, describe, parse_host, parse_target
from vastskyd.objects.sendfile import write_piece
from vastskyd.objects.store import Store

_log = logging.getLogger(__name__)
_LOCAL_NAMES = frozenset({"localhost"})
_SDK_ALGORITHM = "x-amz-sdk-checksum-algorithm"


def create_server(
    store: Store,
    find_key: signature.FindKey | None = None,
    limits: Limits | None = None,
    dns_names: Callable[[], frozenset[str]] = frozenset,
) -> web.Server:
    """Returns a server for `web.ServerRunner`. `find_key` is called for every request, so that
    changes of the keys take effect at once; the default is `store.access_key`. So is
    `dns_names`, which returns the lowercase names whose subdomains are buckets."""
    limits = limits or Limits()
    return Server(_Handler(store, find_key or store.access_key, limits, dns_names).handle, limits)


def _read_headers(request: web.BaseRequest) -> dict[str, str]:
    """Lowercases the names and joins repeated headers, as the signature does."""
    headers: dict[str, str] = {}
    size = len(request.raw_path)
    for original, value in request.headers.items():
        name = original.lower()
        size += len(name) + len(value)
        text = value.strip(" \t")
        headers[name] = f"{headers[name]},{text}" if name in headers else text
    if size > HEAD_BYTES_MAX or len(request.headers) > HEADERS_MAX:
        raise S3Error("RequestHeaderSectionTooLarge")
    return headers


def _take_header_parameters(query: dict[str, str]) -> dict[str, str]:
    """Removes and returns the x-amz- headers that SDKs put into a presigned request's query."""
    return {
        name.lower(): query.pop(name)
        for name in list(query)
        if name.lower().startswith("x-amz-") and name not in signature.PARAMETERS
    }


def _drop_placeholder_checksum(parameters: dict[str, str], headers: dict[str, str]) -> None:
    """Drops the checksum of an empty body, which the JavaScript SDK adds to presigned uploads."""
    algorithm = parameters.get(_SDK_ALGORITHM, "CRC32")
    name = f"x-amz-checksum-{algorithm.lower()}"
    if name in parameters and algorithm in checksums.ALGORITHMS:
        placeholder = checksums.encode(checksums.new_digest(algorithm).digest())
        if parameters[name] == placeholder:
            del headers[name]
            headers.pop(_SDK_ALGORITHM, None)


@dataclass(eq=False)
class _Handler:
    store: Store
    find_key: signature.FindKey
    limits: Limits
    dns_names: Callable[[], frozenset[str]]

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        granted: dict[str, str] = {}
        call = target = None
        try:
            headers = _read_headers(request)
            bucket, possible = parse_host(headers.get("host", ""), self.dns_names() | _LOCAL_NAMES)
            target = parse_target(request.raw_path, bucket)
            if possible and target.bucket not in possible:
                await self._check_path_style(request.method, target, possible)
            if "origin" in headers and target.bucket and request.method != "OPTIONS":
                granted = await self._cors_headers(request.method, target.bucket, headers)
            call = self._authenticate(request, target, headers)
            if call.method == "POST" and call.bucket and not (call.key or call.query):
                reply = await post_object(call, self.find_key)
            else:
                operation = select_operation(call)
                if operation is buckets.create_bucket and call.bucket in possible:
                    await self._check_not_new(call.bucket)
                reply = await operation(call)
        except Exception as cause:  # noqa: BLE001  # every failure is reported to the client
            error = translate(cause)
            if error.status in (500, 503, 507):
                _log_failure(request, cause)
                if call is None or call.access_key is None:
                    error = S3Error(error.code)  # the details can name internal addresses
            reply = error_reply(describe(error, target) if target else error)
        reply.headers["Server"] = "vastsky-objects"
        # Also without CORS rules, because a cached response can outlast their introduction.
        reply.headers["Vary"] = "Origin"
        reply.headers.update(granted)
        if isinstance(reply.body, Stream):
            return await _stream(request, reply, reply.body)
        response = web.Response(status=reply.status, headers=reply.headers, body=reply.body)
        if not request.content.is_eof():
            response.force_close()  # the client may or may not send the rest of the body
            if request.content.exception():
                request.content.feed_eof()  # or aiohttp would read on, and log the exception
        return response

    def _authenticate(
        self, request: web.BaseRequest, target: Target, headers: dict[str, str]
    ) -> Call:
        method, now = request.method, time.time()
        # A preflight request has the URL of the actual request, which is signed for its method.
        if method == "OPTIONS":
            return Call(self.store, request, target, headers, None, self.limits.stall_s)
        signer = signature.authenticate(method, target, headers, self.find_key, now)
        call = Call(self.store, request, target, headers, signer, self.limits.stall_s)
        if target.query:
            headers |= (parameters := _take_header_parameters(target.query))
            if signer is None and "AWSAccessKeyId" in target.query:
                call.access_key = signature_v2.authenticate(
                    method, target, headers, self.find_key, now
                )
            if method == "PUT":
                _drop_placeholder_checksum(parameters, headers)
        return call

    async def _check_path_style(
        self, method: str, target: Target, possible: tuple[str, ...]
    ) -> None:
        """Refuses a request that seems virtual-hosted, because it would act on another bucket."""
        is_hosted = not target.bucket and method in ("PUT", "POST", "DELETE")
        for name in possible:
            with contextlib.suppress(NoSuchBucketError):
                is_hosted = is_hosted or bool(await self.store.get_bucket(name))
        if is_hosted:
            raise S3Error(
                "NotImplemented",
                "The host name appears to begin with a bucket, but the store does not know this"
                " name. Give the store the name of its endpoint with --dns-name, or use path-style"
                " addressing.",
            )

    async def _check_not_new(self, bucket: str) -> None:
        """Refuses a bucket with which `_check_path_style` would block all others."""
        try:
            await self.store.get_bucket(bucket)
        except NoSuchBucketError:
            raise S3Error(
                "InvalidBucketName",
                "The host name begins with this name, so requests for other buckets would be"
                " ambiguous. Give the store the name of its endpoint with --dns-name first.",
            ) from None

    async def _cors_headers(
        self, method: str, bucket: str, headers: dict[str, str]
    ) -> dict[str, str]:
        with contextlib.suppress(NoSuchBucketError, InvalidArgumentError):
            rules = (await self.store.get_bucket(bucket)).settings.cors
            return cors.response_headers(rules, method, headers)
        return {}


def _log_failure(request: web.BaseRequest, cause: Exception) -> None:
    path = request.raw_path.partition("?")[0]  # the query of a presigned URL is a credential
    unexpected = None if isinstance(cause, StoreError) else cause
    _log.error("%s %r failed: %s", request.method, path, cause, exc_info=unexpected)


async def _stream(request: web.BaseRequest, reply: Reply, body: Stream) -> web.StreamResponse:
    response = web.StreamResponse(status=reply.status, headers=reply.headers)
    try:
        async with contextlib.aclosing(body.rest):
            await response.prepare(request)
            await write_piece(request, response, body.first)
            async for piece in body.rest:
                await write_piece(request, response, piece)
    except Exception as cause:  # noqa: BLE001
        # The status has been sent, so only a short response can tell the client.
        if not isinstance(cause, ConnectionError | TimeoutError):
            _log_failure(request, cause)
        if request.transport:
            request.transport.abort()
        response.force_close()
    return response
