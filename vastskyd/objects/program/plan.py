"""Defines what the command line asks a gateway to serve."""

from pathlib import Path
from typing import NamedTuple

from msgspec import Struct

from vastskyd.objects.config import StoreOptions
from vastskyd.objects.spread.options import SpreadOptions


class Address(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Plan(Struct, frozen=True, kw_only=True):
    store: StoreOptions
    listen: Address
    dns_names: frozenset[str]
    workers: int
    tls: tuple[Path, Path] | None
    """The certificate chain and the key of the S3 endpoint."""
    spread: SpreadOptions | None
    spread_rpc: Address
    spread_http: Address
