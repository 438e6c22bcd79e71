"""Serves SpreadOSD's HTTP interface."""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import aclosing
from typing import Final
from urllib.parse import urlsplit

from aiohttp import HttpVersion11, web
from aiohttp.http import HttpProcessingError

from vastskyd.objects import errors
from vastskyd.objects.errors import InvalidArgumentError, StoreError
from vastskyd.objects.s3.connection import Limits, Server
from vastskyd.objects.spread import attributes, forms
from vastskyd.objects.spread.operations import INTEGER_MAX, Operations, ReadOnlyError
from vastskyd.objects.values import Body, Selector

# Forms are held in memory.
_FORMS_MAX: Final = 16
_STATUSES: Final = (
    (errors.NoSuchKeyError, 404),
    (InvalidArgumentError, 400),
    (ReadOnlyError, 403),
    (errors.ProtectedError, 403),
    (errors.UnavailableError, 503),
    (errors.NoSpaceError, 507),
)
_NO_SNIFFING: Final = {"X-Content-Type-Options": "nosniff"}

log = logging.getLogger(__name__)


class _Exchange:
    """One request. The methods that return a response are the handlers."""

    def __init__(self, operations: Operations, request: web.BaseRequest) -> None:
        self.operations = operations
        self.request = request
        self.parameters: dict[bytes, bytes] = {}
        self.path = b""
        """What follows the first component of the path."""

    async def get_data(self) -> web.StreamResponse:
        return await self._send_data(self._required(b"key"), self._version())

    async def direct(self) -> web.StreamResponse:
        """Sends a version's data. The set is ignored, because a drain may have moved the data."""
        match self.path.split(b"/", 2):
            case [_, vtime, key]:
                return await self._send_data(key, Selector(vtime=_time(vtime)))
        raise InvalidArgumentError("The path must be /direct/SET/VTIME/KEY.")

    async def add(self) -> web.StreamResponse:
        encoded = self.parameters.get(b"attrs")
        metadata = {} if encoded is None else attributes.decode_attributes(encoded, self._format())
        data: Body = self._body() if self.request.method == "PUT" else self._required(b"data")
        vname = self.parameters.get(b"vname", b"")
        await self.operations.add(self._required(b"key"), data, metadata, vname)
        return self._done()

    async def get_attrs(self) -> web.StreamResponse:
        format = self._format()
        found = await self.operations.attributes(self._required(b"key"), self._version())
        body = attributes.encode_attributes(found, format)
        content_type = attributes.CONTENT_TYPES[format]
        return web.Response(body=body, content_type=content_type, headers=_NO_SNIFFING)

    async def update_attrs(self) -> web.StreamResponse:
        if self.request.method == "PUT":
            self.allow_body()
            async with asyncio.timeout(self.operations.options.wait_s):
                encoded = await forms.read_body(self.request, attributes.ENCODED_BYTES_MAX)
        else:
            encoded = self._required(b"attrs")
        metadata = attributes.decode_attributes(encoded, self._format())
        await self.operations.update_attributes(self._required(b"key"), metadata)
        return self._done()

    async def delete(self) -> web.StreamResponse:
        await self.operations.delete(self._required(b"key"), self._version())
        return self._done()

    async def remove(self) -> web.StreamResponse:
        await self.operations.remove(self._required(b"key"))
        return self._done()

    async def url(self) -> web.StreamResponse:
        return web.Response(text=await self._url())

    async def redirect(self) -> web.StreamResponse:
        url = await self._url()
        return web.Response(status=302, text=url, headers={"Location": url})

    def allow_body(self) -> None:
        expected = self.request.headers.get("Expect", "").lower() == "100-continue"
        if expected and self.request.version == HttpVersion11 and self.request.transport:
            self.request.transport.write(b"HTTP/1.1 100 Continue\r\n\r\n")

    async def _url(self) -> str:
        local_host = self.request.get_extra_info("sockname", ("",))[0]
        return await self.operations.url(self._required(b"key"), self._version(), local_host)

    async def _body(self) -> AsyncIterator[bytes]:
        self.allow_body()
        while True:
            async with asyncio.timeout(self.operations.options.wait_s):
                chunk = await self.request.content.readany()
            if not chunk:
                return
            yield chunk

    async def _send_data(self, key: bytes, version: Selector) -> web.StreamResponse:
        reader = await self.operations.open(key, version)
        response = web.StreamResponse(headers=_NO_SNIFFING)
        response.content_type = "application/octet-stream"
        response.content_length = reader.info.size
        async with aclosing(reader.chunks()) as chunks:
            chunk = await anext(chunks, None)
            try:
                await response.prepare(self.request)
                while chunk is not None:
                    await response.write(chunk)
                    chunk = await anext(chunks, None)
            except (StoreError, OSError) as error:
                # The status has been sent, so only a truncated body can report the failure.
                if isinstance(error, StoreError):
                    log.error("aborted a response: %s", error)
                if self.request.transport:
                    self.request.transport.abort()
        return response

    def _required(self, name: bytes) -> bytes:
        if name not in self.parameters:
            raise InvalidArgumentError(f"The parameter {name.decode()} is required.")
        return self.parameters[name]

    def _format(self) -> bytes:
        return attributes.check_format(self.parameters.get(b"format", b"json"))

    def _version(self) -> Selector:
        if b"vtime" in self.parameters:
            return Selector(at_time=_time(self.parameters[b"vtime"]))
        return Selector(vname=self.parameters.get(b"vname"))

    def _done(self) -> web.Response:
        if self.request.method == "PUT":
            return web.Response(status=202, text="Accepted\n")
        return web.Response(text="OK\n")


_Handler = Callable[[_Exchange], Awaitable[web.StreamResponse]]
_CALLS: Final[dict[bytes, _Handler]] = {
    b"get_data": _Exchange.get_data,
    b"get_attrs": _Exchange.get_attrs,
    b"add": _Exchange.add,
    b"add_data": _Exchange.add,
    b"update_attrs": _Exchange.update_attrs,
    b"delete": _Exchange.delete,
    b"remove": _Exchange.remove,
    b"url": _Exchange.url,
}
_RESOURCES: Final[dict[bytes, dict[str, _Handler]]] = {
    b"data": {"GET": _Exchange.get_data, "POST": _Exchange.add, "PUT": _Exchange.add},
    b"attrs": {
        "GET": _Exchange.get_attrs,
        "POST": _Exchange.update_attrs,
        "PUT": _Exchange.update_attrs,
    },
    b"redirect": {"GET": _Exchange.redirect},
    b"direct": {"GET": _Exchange.direct},
}
_CHANGES: Final = (_Exchange.add, _Exchange.update_attrs, _Exchange.delete, _Exchange.remove)


def _time(text: bytes) -> int:
    if not text.isdigit() or len(text) > 20:
        raise InvalidArgumentError("vtime must be a number of seconds.")
    return min(int(text), INTEGER_MAX)


def _find_handler(method: str, resource: bytes, path: bytes) -> _Handler:
    if resource == b"api":
        if method not in ("GET", "POST"):
            raise web.HTTPMethodNotAllowed(method, ("GET", "POST"))
        if path not in _CALLS:
            raise web.HTTPNotAcceptable(text="There is no such call.\n")
        return _CALLS[path]
    if resource not in _RESOURCES:
        raise web.HTTPNotFound
    if method not in _RESOURCES[resource]:
        raise web.HTTPMethodNotAllowed(method, _RESOURCES[resource])
    return _RESOURCES[resource][method]


def _is_cross_site(headers: Mapping[str, str]) -> bool:
    """Browsers send Sec-Fetch-Site only to HTTPS and loopback addresses (W3C Fetch Metadata)."""
    if "Sec-Fetch-Site" in headers:
        return headers["Sec-Fetch-Site"] == "cross-site"
    page = headers.get("Origin") or headers.get("Referer")
    try:
        own = urlsplit(f"//{headers.get('Host', '')}").hostname
        return page is not None and urlsplit(page).hostname != own
    except ValueError:
        return True


async def _dispatch(exchange: _Exchange, form_slots: asyncio.Semaphore) -> web.StreamResponse:
    request, options = exchange.request, exchange.operations.options
    if not request.remote or not options.allows(request.remote):
        raise web.HTTPForbidden(text="This address has no access.\n")
    path, _, query = request.raw_path.encode(errors="surrogateescape").partition(b"?")
    resource, _, rest = path[1:].partition(b"/")
    exchange.path = forms.unquote(rest)
    handler = _find_handler(request.method, resource, exchange.path)
    if handler in _CHANGES and _is_cross_site(request.headers):
        raise web.HTTPForbidden(text="Pages of other sites cannot change objects.\n")
    exchange.parameters = forms.parse_query(query)
    if resource != b"api":
        exchange.parameters[b"key"] = exchange.path
    if request.method != "POST":
        return await handler(exchange)
    async with form_slots:
        exchange.allow_body()
        async with asyncio.timeout(options.wait_s):
            exchange.parameters = await forms.read_form(request) | exchange.parameters
        return await handler(exchange)


def create_http_server(operations: Operations) -> web.Server:
    form_slots = asyncio.Semaphore(_FORMS_MAX)

    async def handle(request: web.BaseRequest) -> web.StreamResponse:
        try:
            return await _dispatch(_Exchange(operations, request), form_slots)
        except StoreError as error:
            status = next((code for kind, code in _STATUSES if isinstance(error, kind)), 500)
            text = str(error)
        except TimeoutError:
            status, text = 408, "The request body did not arrive in time."
        except (ConnectionError, HttpProcessingError, web.RequestPayloadError):
            status, text = 400, "The request body is incomplete."
        response = web.Response(status=status, text=f"{text}\n", headers=_NO_SNIFFING)
        if not request.content.at_eof():
            response.force_close()
        return response

    wait_s = operations.options.wait_s
    return Server(handle, Limits(idle_s=wait_s, stall_s=wait_s))
