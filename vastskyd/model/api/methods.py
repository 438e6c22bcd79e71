"""Derives the method names and answer types of user requests from their classes."""

import re

from vastskyd.model.api import requests
from vastskyd.model.api.requests import UserRequest, local
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.record import Record

Methods = dict[str, tuple[type[Record], type[Record]]]
"""Methods of the peer protocol by name, with the types of their requests and answers."""


def _user_requests() -> list[type[UserRequest]]:
    """Returns the request classes, except those that are bases of others."""
    found = [
        each
        for each in (*vars(requests).values(), ShowStatistics)
        if isinstance(each, type) and issubclass(each, UserRequest)
    ]
    bases = {base for each in found for base in each.__bases__}
    return [each for each in found if each not in bases]


def _method_name(request: type[UserRequest]) -> str:
    return re.sub(r"\B(?=[A-Z])", "_", request.__name__).lower()


LOCAL_REQUESTS: dict[type[Record], type[Record]] = {
    each: each.ANSWER for each in _user_requests() if each.__module__ == local.__name__
}
ADMIN_METHODS: Methods = {
    _method_name(each): (each, each.ANSWER)
    for each in _user_requests()
    if each not in LOCAL_REQUESTS
}
ADMIN_REQUESTS = dict(ADMIN_METHODS.values())
