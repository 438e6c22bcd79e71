"""Opens a gateway's ports before its slow imports, so that the floating address can start."""

from pathlib import Path

from vastskyd.model.protocol.object_units import GATEWAY_LOADING_FILE, GATEWAY_PROBLEM_FILE
from vastskyd.objects.cluster.unit import Ports, lock_volume, read_settings, reporting
from vastskyd.objects.program import sockets


def run_gateway(directory: Path, *, require_mount: bool) -> None:
    with reporting(directory / GATEWAY_PROBLEM_FILE):
        settings = read_settings(directory)
        volume = lock_volume(settings, require_mount=require_mount)
        spread = settings.service.spread
        rpc, http = (spread.rpc_port, spread.http_port) if spread else (0, 0)
        numbers = (settings.service.s3_port, rpc, http)
        ports = Ports(*(sockets.listen_everywhere(settings.address, each) for each in numbers))
        (directory / GATEWAY_PROBLEM_FILE).unlink(missing_ok=True)
        (directory / GATEWAY_LOADING_FILE).touch()
        try:
            sockets.notify("READY=1")
            from vastskyd.objects.cluster import gateway  # noqa: PLC0415
        finally:
            (directory / GATEWAY_LOADING_FILE).unlink()
        gateway.run(directory, settings, volume, ports)
