"""A head that runs the real steps of an address, with stand-ins for systemd and the servers.

Arguments: its directory, a key of VOLUMES, and the address. It reads `serve` or `withdraw`.
"""

import asyncio
import subprocess
import sys
from pathlib import Path
from unittest.mock import AsyncMock

from msgspec.structs import replace

from tests.services.serving_fixtures import ID, ISCSI, ON_HOST, SERVING, Host
from vastskyd.model.cluster.objects.services import ObjectService, TlsIdentity
from vastskyd.services import objects, plan
from vastskyd.services.target import ServedVolumes

PORT = 9000
IDENTITY = TlsIdentity(certificate="", key="")
STORE = ObjectService(set_id=0, port=19200, authority="", identity=IDENTITY, s3_port=PORT)
VOLUMES = {"iscsi": ISCSI, "objects": replace(ISCSI, name="a", serving=SERVING, objects=STORE)}
VOLUMES["service"] = ON_HOST


class StepHost(Host):
    async def job(self, verb, units, extra_s=0.0):
        is_active = verb == "start" and (self.directory / "announced").exists()
        if plan.unit("address", ID) in units and not is_active:
            step = ["bash", self.directory / "steps", f"address_{verb}"]
            await asyncio.to_thread(subprocess.check_call, step)


async def main(root, kind, address):
    objects.ObjectUnits.wait_until_ready = AsyncMock()
    host, volume = StepHost(Path(root)), VOLUMES[kind]
    volume = replace(volume, serving=replace(volume.serving, address=address))
    target = ServedVolumes(host, host, host.root, host.root / "proc")
    while command := await asyncio.to_thread(sys.stdin.readline):
        await (target.serve(volume) if command == "serve\n" else target.withdraw_address(ID))
        sys.stdout.write("done\n")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
