"""Attaches and detaches volumes for the Proxmox VE plugin: OPERATION VOLUME [SNAPSHOT].

`list --label=LABEL` prints the names and sizes of a storage's volumes as JSON.
"""

import asyncio
import atexit
import gc
import json
import sys
from contextlib import suppress

from vastskyd.cli import exit_codes
from vastskyd.cli.client import Client
from vastskyd.cli.output.text import say
from vastskyd.drivers import claims
from vastskyd.drivers.local_host import LocalHost
from vastskyd.model.api import requests, views
from vastskyd.model.errors import NotFoundError, UnreachableError, VastskyError


async def handle(host: claims.Host, operation: str, volume: str, snapshot: str = "") -> None:
    if operation in ("claim", "share") and not snapshot and await _stays_here(host, volume):
        return
    match operation:
        case "claim" | "migrate" | "share":
            await claims.claim(
                host, volume, migrating=operation == "migrate", beside=operation == "share"
            )
            if snapshot:
                await _attach_snapshot(host, volume, snapshot)
        case "release" | "unshare" if snapshot:  # its guest may still need the volume
            with suppress(NotFoundError):
                request = requests.DetachSnapshot(volume=volume, snapshot=snapshot)
                await claims.complete(host, request, f"{volume}@{snapshot} was not detached")
        case "release":  # a user that stays would take the volume over in a failover
            with suppress(NotFoundError):
                await claims.detach(host, volume)
        case (
            "unshare"
        ):  # other clones may be reading the template, and an error would fail this one
            await claims.release(host, [volume], wait=True)
        case "vacate":  # a claim removes idle attachments, and fences dead hosts
            if claims.holders_of(await _view(host, volume)):
                await claims.claim(host, volume)
                await claims.detach(host, volume)


async def _stays_here(host: claims.Host, volume: str) -> bool:
    """A backup activates the disks of a running guest. Proxmox runs a guest on one node only, so a
    device that is here can be used while the manager does not answer."""
    try:
        if host.has_device(volume):
            await _view(host, volume)
    except UnreachableError:
        return True
    return False


async def _view(host: claims.Host, volume: str) -> views.VolumeView:
    request = requests.ListVolumes(volume=volume, brief=True)
    return (await host.ask(request, views.VolumeList)).volumes[0]


async def _attach_snapshot(host: claims.Host, volume: str, snapshot: str) -> None:
    """A snapshot has its device only on the volume's head."""
    me, failure = await host.name(), f"{volume}@{snapshot} was not attached"
    if (await _view(host, volume)).head != me:
        await claims.complete(host, requests.MoveVolume(volume=volume, head=me), failure)
    await claims.complete(host, requests.AttachSnapshot(volume=volume, snapshot=snapshot), failure)


def _list(client: Client, label: str) -> None:
    request = requests.ListVolumeNames(labels=(label,), limit=requests.PAGE_MAX)
    found = client.ask(request, views.VolumeNames).volumes
    volumes = [{"name": each.name, "size_bytes": each.size_bytes} for each in found]
    sys.stdout.write(json.dumps({"volumes": volumes}) + "\n")


def main() -> int:
    atexit.register(gc.freeze)  # spares the exit from collecting all classes and functions
    try:
        with Client() as client:
            if sys.argv[1] == "list":
                _list(client, sys.argv[2].removeprefix("--label="))
            else:
                asyncio.run(handle(LocalHost(client), *sys.argv[1:]))
    except VastskyError as error:
        say("; ".join(filter(None, (error.message, error.hint))), err=True)
        return exit_codes.exit_code(error)
    return exit_codes.OK


if __name__ == "__main__":
    sys.exit(main())
