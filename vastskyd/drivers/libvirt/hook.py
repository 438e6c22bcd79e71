"""Implements vastsky-libvirt-hook, which libvirt calls with a domain's XML as its input.

It must not call libvirt, which waits for it, nor write to standard output, which would replace the
XML of a migration (docs/hooks.rst in libvirt). `release` also follows a failed `prepare`
(qemuProcessInit in src/qemu/qemu_process.c), and undoes what that has attached.
"""

import asyncio
import sys
from pathlib import Path

from vastskyd.cli import exit_codes
from vastskyd.cli.client import Client
from vastskyd.cli.output.text import say
from vastskyd.drivers import claims
from vastskyd.drivers.libvirt.domain import XML_MAX_BYTES, Domain, parse_domain
from vastskyd.drivers.libvirt.migrations import Migrations
from vastskyd.drivers.local_host import LocalHost
from vastskyd.model.errors import VastskyError

_OPERATIONS = ("migrate", "restore", "prepare", "started", "release")
_CALL_TIMEOUT_S = 30.0
_USAGE = "usage: vastsky-libvirt-hook GUEST OPERATION PHASE EXTRA; see vastsky-libvirt-hook(1)"


async def handle(
    host: claims.Host, migrations: Migrations, domain: Domain, operation: str, extra: str = "-"
) -> None:
    """Performs one call of the hook. `extra` is why a released guest has stopped."""
    if not domain.volumes:
        return
    match operation:
        case "migrate":
            migrations.announce(domain.name)
        case "restore":
            migrations.forget(domain.name)
        case "prepare":
            migrating = migrations.take(domain.name)
            for volume in await claims.main_volumes_first(host, domain.volumes):
                beside = domain.volumes[volume]
                await claims.claim(host, volume, migrating=migrating, beside=beside)
        case "started":
            migrations.confirm(domain.name)
        case "release":
            migrations.forget(domain.name)
            # After a migration the guest runs already, and need not wait for the hand-over.
            await claims.release(host, domain.volumes, wait=extra != "migrated")


def main() -> int:
    if len(sys.argv) < 5:
        say(_USAGE, err=True)
        return exit_codes.USAGE
    _, _, operation, _, extra, *_ = sys.argv
    if operation not in _OPERATIONS:
        return exit_codes.OK
    try:
        domain = parse_domain(sys.stdin.buffer.read(XML_MAX_BYTES + 1))
        with Client(timeout_s=_CALL_TIMEOUT_S) as client:
            asyncio.run(handle(LocalHost(client), Migrations(Path("/")), domain, operation, extra))
    except VastskyError as error:
        say("; ".join(filter(None, (f"vastsky: {error.message}", error.hint))), err=True)
        return exit_codes.exit_code(error)
    return exit_codes.OK
