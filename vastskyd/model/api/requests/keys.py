"""Defines the requests for the keys of encrypted volumes."""

from collections.abc import Mapping
from typing import ClassVar

from vastskyd.model.api.requests.base import ChangeRequest, UserRequest


class SetKey(ChangeRequest):
    """Names the key of new encrypted volumes. The manager never receives the key itself."""

    key_id: str
    """The key's id, 16 hexadecimal digits."""
    replace: bool = False
    """Replace the cluster's key. Existing volumes and their backups still need the old one."""


class LoadKey(UserRequest):
    """Stores a key on this head. The local host answers this request itself."""

    ADDED: ClassVar[Mapping[str, int]] = {"replace": 3}

    key: str
    """The key, as `vastskyctl cluster key create` has printed it."""
    replace: bool = False
    """Also make it the key of new encrypted volumes."""
