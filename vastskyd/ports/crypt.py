"""Defines the port for encrypted volumes: this host's keys, LUKS2 headers and dm-crypt."""

from typing import Protocol

import msgspec


class CryptTable(msgspec.Struct, frozen=True):
    """Decrypts the `size_bytes` that follow the LUKS2 header of the device `below`. With
    `discards`, discards are passed down."""

    below: str
    size_bytes: int
    key_id: str
    writable: bool = True
    discards: bool = False


class Crypt(Protocol):
    """Methods that need a key raise DeniedError if this host lacks it."""

    def key_ids(self) -> tuple[str, ...]:
        """Returns the ids of this host's usable keys, in order."""

    async def store_key(self, key: str) -> None:
        """Keeps the key, also across reboots."""

    async def format(self, device: str, key_id: str, sector_bytes: int) -> None:
        """Durably writes a LUKS2 header with a new volume key, unless the device has the signature
        of one. The first MiB of data then reads as zeros. An interrupted call can be repeated."""

    async def ensure(self, name: str, uuid: str, table: CryptTable) -> None:
        """Activates the device with this table, and waits for its link. A device in use gets the
        table online, and needs no key for that. Never writes to the device below. Raises
        DamagedError if that has no valid header, and DeniedError if the key does not open it."""
