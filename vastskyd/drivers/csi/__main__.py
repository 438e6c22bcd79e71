"""Starts vastsky-csi."""

import asyncio
import fcntl
import logging
import os
import signal
from pathlib import Path

import click

from vastskyd import __version__
from vastskyd.drivers.local_host import ThreadedHost
from vastskyd.kernel.systemd_notify import notify
from vastskyd.model.errors import VastskyError

try:
    from vastskyd.drivers.csi.controller import Controller
    from vastskyd.drivers.csi.devices import Devices
    from vastskyd.drivers.csi.node import Node
    from vastskyd.drivers.csi.packet_filter import ShareFilter
    from vastskyd.drivers.csi.service import Service, log
except ModuleNotFoundError as missing:
    _HINT = "Install the package vastsky-csi, or run: pip install 'vastskyd[csi]'"
    raise SystemExit(f"Error: missing Python package: {missing.name}\n{_HINT}") from None

SOCKET = "/run/vastsky-csi/csi.sock"
_RETRY_S = 2.0
_GRACE_S = 10.0


async def serve(socket: Path, host: ThreadedHost, devices: Devices, shares: ShareFilter) -> None:
    devices.hold_published()
    await shares.restore()  # before kubelet starts any pod
    node = Node(host, devices, socket.with_suffix(".released"))
    service = Service(Controller(host), node)
    server = service.server()
    server.add_insecure_port(f"unix:{socket}")
    await server.start()
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    notify("READY=1")
    release = asyncio.create_task(_release(node))
    sweep = asyncio.create_task(service.unstage_forgotten())
    filtering = asyncio.create_task(shares.follow())
    try:
        await stopping.wait()
    finally:
        release.cancel()
        sweep.cancel()
        filtering.cancel()
        await server.stop(_GRACE_S)


async def _release(node: Node) -> None:
    logged = ""
    while True:
        try:
            return await node.release_after_boot()
        except VastskyError as error:
            if error.message != logged:
                log.warning("waiting for the cluster: %s", logged := error.message)
        await asyncio.sleep(_RETRY_S)


@click.command()
@click.option("--socket", type=Path, default=SOCKET, show_default=True, help="Where to listen.")
@click.version_option(__version__, message="vastsky-csi %(version)s")
def main(socket: Path) -> None:
    """Serve Vastsky volumes to Kubernetes and Nomad; see vastsky-csi(8)."""
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    os.umask(0o022)  # only the owner may connect
    try:
        with socket.with_suffix(".lock").open("w") as lock:  # gRPC would replace a live socket
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            host, state = ThreadedHost(), Path(os.environ.get("STATE_DIRECTORY", socket.parent))
            asyncio.run(serve(socket, host, Devices(), ShareFilter(host, state / "shares")))
    except BlockingIOError:
        raise click.ClickException(f"another vastsky-csi listens on {socket}") from None
    except (OSError, RuntimeError, ValueError) as error:
        raise click.ClickException(f"cannot listen on {socket}: {error}") from None


if __name__ == "__main__":
    main()
