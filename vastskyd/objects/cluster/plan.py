"""Translates a unit's settings into the options and the configuration of a gateway."""

from ipaddress import ip_network
from pathlib import Path
from urllib.parse import urlencode

from vastskyd.model.cluster.objects.services import GatewayConfig, ObjectService, SpreadService
from vastskyd.model.protocol import object_units
from vastskyd.objects.cluster.index import DATABASE, ROLE
from vastskyd.objects.config import AccessKey, Config, SetConfig, StoreOptions, TlsFiles
from vastskyd.objects.program.plan import Address
from vastskyd.objects.spread.options import SpreadOptions
from vastskyd.objects.values import Selector


def tls_files(directory: Path) -> TlsFiles:
    identity = directory / object_units.IDENTITY_FILE
    return TlsFiles(directory / object_units.AUTHORITY_FILE, identity, identity)


def store_options(service: ObjectService, volume: Path, tls: TlsFiles) -> StoreOptions:
    """Returns the gateway's options. On the index volume, it holds no set."""
    return StoreOptions(
        directory=volume if service.set_id else None,
        set_id=service.set_id,
        set_listen=("", service.port) if service.set_id else None,
        tls=tls,
        locations=service.locations,
        reclaim_command="vastskyctl objects reclaim STORE",
    )


def index_url(service: ObjectService, directory: Path) -> str:
    """Returns an empty text while the index has no head."""
    if service.index_url:
        return service.index_url
    if not service.set_id:  # The server's Unix socket saves TCP and TLS.
        server = {"host": directory / object_units.CONTROL_DIRECTORY, "port": service.port}
        return f"postgresql:///{DATABASE}?{urlencode(server)}&user={ROLE}"
    address = Address(service.config.index_host, service.config.index_port)
    return address.host and f"postgresql://{ROLE}@{address}/{DATABASE}"


def store_config(config: GatewayConfig) -> Config:
    def url(scheme: str, host: str, port: int) -> str:
        return f"{scheme}://{Address(host, port)}" if host and port else ""

    sets = (
        SetConfig(
            id=each.id,
            weight=each.weight,
            rack=each.rack,
            url=url("https", each.host, each.port),
            draining=each.draining,
            direct_url=url("http", each.host, each.direct_port) or None,
        )
        for each in config.sets
    )
    keys = (
        AccessKey(
            key.id,
            key.secret,
            key.name,
            key.read_only and not key.append_only,
            key.buckets or None,
            key.append_only,
        )
        for key in config.keys
    )
    return Config(tuple(sets), tuple(keys))


def spread_options(spread: SpreadService) -> SpreadOptions:
    vname = None if spread.at_name is None else spread.at_name.encode()
    return SpreadOptions(
        bucket=spread.bucket,
        networks=tuple(map(ip_network, spread.networks)),
        read_only=spread.read_only or (spread.at_time, vname) != (None, None),
        default_version=Selector(at_time=spread.at_time, vname=vname),
    )
