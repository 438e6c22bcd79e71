"""Divides long lists into pages.

A page's token is the key of its last item. So items that appear or disappear between two requests
do not shift the others.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice

import msgspec

from vastskyd.model.api.requests import PAGE_MAX, Paged
from vastskyd.model.errors import InvalidError
from vastskyd.model.record import Record

NESTED_MAX = 5000
"""A page ends once its items have this many parts, such as legs and snapshots. That bounds the time
for which it occupies the manager, and the size of the message."""


def page[T](
    items: Iterable[T],
    key: Callable[[T], str],
    request: Paged,
    nested: Callable[[T], int] = lambda _: 0,
) -> tuple[tuple[T, ...], str]:
    """Returns a page of items, sorted by their unique `key`, and the token of the next page.
    `nested` counts an item's parts."""
    later = sorted((item for item in items if key(item) > request.after), key=key)
    shown, token = page_in_order(((key(item), item) for item in later), request, nested)
    return tuple(shown), token


def page_in_order[T](
    items: Iterable[tuple[str, T]], request: Paged, nested: Callable[[T], int] = lambda _: 0
) -> tuple[list[T], str]:
    """Like `page`, for (token, item) pairs that are already sorted and start after the request's
    token. Consumes only as many as the page needs.
    """
    check_limit(request)
    shown: list[T] = []
    last, parts = "", 0
    for token, item in items:
        if len(shown) == request.limit or parts >= NESTED_MAX:
            return shown, last
        shown.append(item)
        last, parts = token, parts + nested(item)
    return shown, ""


def later_keys(keys: Sequence[str], after: str) -> Iterator[str]:
    """Yields the keys that follow `after`. They must be sorted."""
    return islice(keys, bisect_right(keys, after), None)


def check_limit(request: Paged) -> None:
    if not 1 <= request.limit <= PAGE_MAX:
        raise InvalidError(
            f"a page cannot have {request.limit} items", hint=f"ask for 1 to {PAGE_MAX}"
        )


def joined[R: Record](first: R, then: R) -> R:
    fields = msgspec.structs.asdict(first).items()
    lists = {name: each + getattr(then, name) for name, each in fields if isinstance(each, tuple)}
    return msgspec.structs.replace(then, **lists)
