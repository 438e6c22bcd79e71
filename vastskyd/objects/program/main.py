"""The command line of vastsky-objects. It imports the optional dependencies only to run."""

import logging
import os
import re
from collections.abc import Callable
from datetime import datetime
from importlib.util import find_spec
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Any, Final

import click
from click.core import ParameterSource

from vastskyd import __version__
from vastskyd.core_dumps import omit_memory
from vastskyd.model.errors import InvalidError
from vastskyd.model.protocol.object_units import LIBRARIES
from vastskyd.model.units import parse_duration_s
from vastskyd.objects.config import SET_ID_MAX, StoreOptions, TlsFiles
from vastskyd.objects.errors import StoreError
from vastskyd.objects.program.plan import Address, Plan
from vastskyd.objects.spread.options import SpreadOptions
from vastskyd.objects.values import Selector

_Decorator = Callable[[Callable[..., None]], Callable[..., None]]
# Each option needs the ones that follow it.
_REQUIRES: Final = (
    ("tls_cert", "tls_key"),
    ("tls_key", "tls_cert"),
    ("set_ca", "set_cert", "set_key"),
    ("set_cert", "set_ca"),
    ("set_key", "set_ca"),
    ("set_listen", "set_ca", "index"),
    ("json", "status"),
    ("spread_bucket", "spread_allow"),
    *(
        (f"spread_{name}", "spread_bucket")
        for name in ("allow", "rpc", "http", "read_only", "at_time", "at_name")
    ),
)


def _address(text: str) -> Address:
    match = re.fullmatch(r"(?:\[([0-9a-fA-F:.]+)\]|([\w.-]{1,253})):([0-9]{1,5})", text, re.ASCII)
    if not match or int(match[3]) > 65535:
        raise click.BadParameter(
            "expected HOST:PORT, such as 127.0.0.1:9000, 0.0.0.0:9000 or [::1]:9000"
        )
    return Address(match[1] or match[2], int(match[3]))


def _network(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text)
    except ValueError as error:
        raise click.BadParameter(str(error)) from error


def _duration(text: str) -> float:
    try:
        return parse_duration_s(text)
    except InvalidError as error:
        raise click.BadParameter(error.message) from error


def _dns_name(text: str) -> str:
    from vastskyd.model.cluster.objects.checks import dns_name  # noqa: PLC0415

    try:
        return dns_name(text)
    except InvalidError as error:
        raise click.BadParameter(error.message) from error


def _time(text: str) -> int:
    if re.fullmatch(r"[0-9]{1,18}", text):
        return int(text)
    try:
        return int(datetime.fromisoformat(text).timestamp())
    except (ValueError, OverflowError) as error:
        raise click.BadParameter(
            "expected Unix seconds, or a time such as 2026-12-24T18:00Z"
        ) from error


def _option(name: str, metavar: str, type: Any, help: str, **more: Any) -> _Decorator:
    return click.option(name, metavar=metavar, type=type, help=help, show_default=True, **more)


def _file(name: str, help: str) -> _Decorator:
    return _option(name, "FILE", click.Path(exists=True, dir_okay=False, path_type=Path), help)


def _settings(name: str, help: str) -> _Decorator:
    return _option(name, "SETTINGS", click.Path(exists=True, file_okay=False, path_type=Path), help)


def _flag(name: str, help: str) -> _Decorator:
    return click.option(name, is_flag=True, help=help)


def _listen(name: str, help: str, default: str | None = None) -> _Decorator:
    return _option(name, "HOST:PORT", _address, help, default=default)


@click.command(context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100})
@click.argument(
    "directory", metavar="DIR", required=False, type=click.Path(file_okay=False, path_type=Path)
)
@_listen("--listen", "The S3 address; port 0 selects a free port.", "127.0.0.1:9000")
@_option("--dns-name", "NAME", _dns_name, "Serve buckets as BUCKET.NAME too.", multiple=True)
@_file("--tls-cert", "Serve S3 over HTTPS with this certificate chain.")
@_file("--tls-key", "The private key of --tls-cert.")
@_option("--workers", "N", click.IntRange(1, 64), "The number of worker processes.")
@_file("--config", "Access keys and sets; reloaded when the file changes.")
@_option("--delete-delay", "TIME", _duration, "Free deleted data after this time.", default="1h")
@_flag("--status", "Show the sets and their drain progress, and exit.")
@_flag("--json", "With --status: print JSON.")
@_flag("--reclaim", "Free the space of deleted objects now, and exit.")
@_option("--index", "URL", str, "Use the PostgreSQL index at this postgresql:// URL.")
@_option("--set-id", "N", click.IntRange(1, SET_ID_MAX), "The set that DIR holds.", default=1)
@_listen("--set-listen", "Serve that set to other gateways at this address.")
@_file("--set-ca", "The CA of the gateways' certificates.")
@_file("--set-cert", "This gateway's certificate for other gateways.")
@_file("--set-key", "The private key of --set-cert.")
@_flag("--require-mount", "Create a new set only if DIR is a mount point.")
@_option("--rack", "NAME", str, "Prefer this rack's sets for reads.")
@_option("--locations", "N", click.IntRange(1, 8), "Write each file to N racks.", default=1)
@_option("--spread-bucket", "NAME", str, "Serve this bucket through the SpreadOSD API.")
@_option("--spread-allow", "NETWORK", _network, "Its clients; repeatable.", multiple=True)
@_listen("--spread-rpc", "Its MessagePack-RPC address.", "127.0.0.1:18800")
@_listen("--spread-http", "Its HTTP address.", "127.0.0.1:18080")
@_flag("--spread-read-only", "Refuse changes through it.")
@_option("--spread-at-time", "TIME", _time, "Read-only, with the versions of that time.")
@_option("--spread-at-name", "NAME", str, "Read-only, with the versions of that name.")
@_settings("--cluster-gateway", "For vastskyd's units: run a volume's gateway.")
@_settings("--cluster-index", "For vastskyd's units: run a volume's PostgreSQL.")
@click.version_option(__version__, prog_name="vastsky-objects", message="%(prog)s %(version)s")
@click.pass_context
def main(context: click.Context, /, **options: Any) -> None:
    """Serve the directory DIR as an S3 object store.

    DIR is created if necessary, with an access key in DIR/credentials. See vastsky-objects(1).
    """
    omit_memory()
    _check_combinations(context)
    plan = _plan(options)
    if missing := [name for name in LIBRARIES if find_spec(name) is None]:
        raise click.ClickException(
            f"missing Python packages: {', '.join(missing)}\n"
            "Install the package vastsky-objects, or run: pip install 'vastskyd[objects]'"
        )
    logging.basicConfig(format="%(levelname)s: %(message)s", level=logging.INFO)
    try:
        _run(plan, options)
    except StoreError as error:
        raise click.ClickException(str(error)) from error


def _run(plan: Plan, options: dict[str, Any]) -> None:
    if settings := options["cluster_index"]:
        from vastskyd.objects.cluster import index  # noqa: PLC0415

        index.run(settings.absolute(), require_mount=plan.store.require_mount)
    if settings := options["cluster_gateway"]:
        from vastskyd.objects.cluster import startup  # noqa: PLC0415

        startup.run_gateway(settings.absolute(), require_mount=plan.store.require_mount)
        return
    from vastskyd.objects.program import status, supervisor  # noqa: PLC0415

    if options["status"]:
        status.show(plan.store, as_json=options["json"])
    elif options["reclaim"]:
        status.reclaim(plan.store)
    else:
        supervisor.run(plan)


def _check_combinations(context: click.Context) -> None:
    given = {
        name
        for name in context.params
        if context.get_parameter_source(name) is ParameterSource.COMMANDLINE
    }
    if given & {"cluster_gateway", "cluster_index"}:
        if len(given - {"require_mount"}) > 1:
            raise click.UsageError("A unit's settings allow only --require-mount.")
    elif "directory" not in given and not {"index", "config"} <= given:
        raise click.UsageError("Missing argument 'DIR'. Example: vastsky-objects ~/objects")
    for name, *required in _REQUIRES:
        if name in given and (missing := [each for each in required if each not in given]):
            raise click.UsageError(f"--{name} requires --{missing[0]}.".replace("_", "-"))
    if {"status", "reclaim"} <= given:
        raise click.UsageError("--status and --reclaim exclude each other.")
    if {"spread_at_time", "spread_at_name"} <= given:
        raise click.UsageError("--spread-at-time and --spread-at-name exclude each other.")


def _plan(options: dict[str, Any]) -> Plan:
    directory, set_ca = options["directory"], options["set_ca"]
    store = StoreOptions(
        directory=directory and directory.absolute(),
        set_id=options["set_id"],
        require_mount=options["require_mount"],
        index_url=options["index"],
        config_file=options["config"],
        rack=options["rack"],
        locations=options["locations"],
        set_listen=options["set_listen"],
        tls=set_ca and TlsFiles(set_ca, options["set_cert"], options["set_key"]),
        delete_delay_s=options["delete_delay"],
    )
    return Plan(
        store=store,
        listen=options["listen"],
        dns_names=frozenset(options["dns_name"]),
        workers=options["workers"] or _default_workers(store),
        tls=options["tls_cert"] and (options["tls_cert"], options["tls_key"]),
        spread=None if options["spread_bucket"] is None else _spread_options(options),
        spread_rpc=options["spread_rpc"],
        spread_http=options["spread_http"],
    )


def _default_workers(store: StoreOptions) -> int:
    """Returns the number of workers: one with PostgreSQL, whose default is 100 connections."""
    return 1 if store.index_url else min(os.process_cpu_count() or 1, 4)


def _spread_options(options: dict[str, Any]) -> SpreadOptions:
    at_time, at_name = options["spread_at_time"], options["spread_at_name"]
    vname = None if at_name is None else at_name.encode(errors="surrogateescape")
    return SpreadOptions(
        bucket=options["spread_bucket"],
        networks=options["spread_allow"],
        read_only=options["spread_read_only"] or (at_time, at_name) != (None, None),
        default_version=Selector(at_time=at_time, vname=vname),
    )
