"""Configures and queries the units of an object store's volume, without importing the store.

The units are unprivileged and can write to the control directory, so nothing in it is trusted.
"""

import asyncio
import glob
import os
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from vastskyd.model.cluster.objects.services import (
    GatewayConfig,
    LocatedVersion,
    ObjectService,
    TlsIdentity,
)
from vastskyd.model.errors import TEXT_LENGTH_MAX, DeviceError, NotFoundError
from vastskyd.model.protocol import object_units
from vastskyd.model.protocol.object_units import ControlReply, ControlRequest, UnitSettings
from vastskyd.ports.volume_target import ServedVolume

READY_WAIT_S = 30.0
LOADING_WAIT_S = 180.0
_POLL_S: Final = 0.1
_REPLY_BYTES_MAX: Final = 8 * 1024 * 1024
_PROBLEM_FILES: Final = (object_units.INDEX_PROBLEM_FILE, object_units.GATEWAY_PROBLEM_FILE)


def steps(service: ObjectService | None) -> tuple[str, ...]:
    if service is None:
        return ()
    return ("gateway",) if service.set_id or service.index_url else ("index", "gateway")


def outdated_steps(old: ServedVolume, new: ServedVolume) -> tuple[str, ...]:
    """Returns the steps that cannot apply a change while they run."""

    def fixed(volume: ServedVolume) -> dict[str, object]:
        if (service := volume.objects) is None:
            return {}
        loaded = replace(service, config=GatewayConfig(), new=False, s3_identity=None)
        return {
            "index": (service.port, service.authority, service.identity),
            "gateway": (loaded, service.s3_identity is None, volume.serving.ip),
        }

    return tuple(step for step in steps(old.objects) if fixed(old)[step] != fixed(new).get(step))


def missing_packages() -> dict[str, str]:
    missing, is_debian = {}, Path("/etc/debian_version").exists()
    # pip installs the program beside vastskyd, even without its libraries.
    programs = (Path(each, "vastsky-objects") for each in ("/usr/bin", Path(sys.argv[0]).parent))
    if not (any(map(Path.exists, programs)) and all(map(find_spec, object_units.LIBRARIES))):
        missing["objects"] = "vastsky-objects"
    if not any(glob.glob(f"{each}/initdb") for each in object_units.POSTGRESQL_DIRECTORIES):
        missing["index"] = "postgresql" if is_debian else "postgresql-server"
    return missing


def installation_problem(service: ObjectService) -> str:
    needed = {"objects", *steps(service)}
    packages = [package for part, package in missing_packages().items() if part in needed]
    return f"install {' and '.join(packages)} on this head" if packages else ""


def _pem(identity: TlsIdentity | None) -> bytes:
    return b"" if identity is None else f"{identity.certificate}\n{identity.key}".encode()


class ObjectUnits:
    """`directory` is the volume's settings directory, which only root can enter. The units see
    its subdirectories through bind mounts, so the files in them need no other protection."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def save(self, volume: ServedVolume) -> None:
        if (service := volume.objects) is None:
            return
        settings = UnitSettings(
            service=service, mount=volume.mount_point, address=volume.serving.ip
        )
        try:
            self.write(settings, volume.history)
        except OSError as error:
            raise DeviceError(f"cannot write to {self._directory}: {error.strerror}") from error

    def write(self, settings: UnitSettings, history: str) -> None:
        modes = {object_units.SERVICE_DIRECTORY: 0o755, object_units.CONTROL_DIRECTORY: 0o777}
        for name, mode in modes.items():
            (self._directory / name).mkdir(exist_ok=True)
            (self._directory / name).chmod(mode)
        # The settings come last, because their change makes the gateway read the other files.
        for name, content in (
            (object_units.AUTHORITY_FILE, settings.service.authority.encode()),
            (object_units.IDENTITY_FILE, _pem(settings.service.identity)),
            (object_units.S3_IDENTITY_FILE, _pem(settings.service.s3_identity)),
            (object_units.HISTORY_FILE, history.encode()),
            (object_units.SETTINGS_FILE, msgspec.json.encode(settings)),
        ):
            temporary = self._directory / f"{name}.new"
            temporary.write_bytes(content)
            temporary.chmod(0o644)
            temporary.replace(self._directory / name)
        for name in _PROBLEM_FILES:
            (self._directory / name).unlink(missing_ok=True)

    @contextmanager
    def _opened(self, name: str, flags: int) -> Iterator[int]:
        descriptor = os.open(self._directory / name, flags | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def problem(self) -> str:
        """Returns the reason that a unit gave for not starting."""
        for name in _PROBLEM_FILES:
            with suppress(OSError), self._opened(name, os.O_RDONLY) as descriptor:
                if text := os.read(descriptor, TEXT_LENGTH_MAX).decode(errors="replace"):
                    return " ".join(text.split())
        return ""

    async def ask(self, locate: tuple[str, str] | None = None) -> ControlReply | None:
        """Returns None if the gateway does not answer."""
        try:
            async with asyncio.timeout(object_units.CONTROL_TIMEOUT_S):
                with self._opened(object_units.GATEWAY_SOCKET, os.O_PATH) as descriptor:
                    reader, writer = await asyncio.open_unix_connection(
                        f"/proc/self/fd/{descriptor}", limit=_REPLY_BYTES_MAX
                    )
                with closing(writer):
                    writer.write(msgspec.json.encode(ControlRequest(locate=locate)) + b"\n")
                    return msgspec.json.decode(await reader.readline(), type=ControlReply)
        except (OSError, ValueError, msgspec.DecodeError):
            return None

    async def wait_until_ready(self) -> None:
        """Returns when the gateway has applied the settings and reaches the index."""
        loop = asyncio.get_running_loop()
        loading = self._directory / object_units.GATEWAY_LOADING_FILE
        deadline_s = loop.time() + LOADING_WAIT_S
        while os.path.lexists(loading) and loop.time() < deadline_s:  # noqa: ASYNC110, ASYNC240
            await asyncio.sleep(_POLL_S)
        deadline_s = loop.time() + READY_WAIT_S
        while (reply := await self.ask()) is None or reply.waiting or reply.problem:
            if problem := (reply and reply.problem) or self.problem():
                raise DeviceError(problem)
            if loop.time() >= deadline_s:
                raise DeviceError(reply.waiting if reply else "the gateway does not answer")
            await asyncio.sleep(_POLL_S)

    async def locate(self, bucket: str, key: str) -> tuple[LocatedVersion, ...]:
        reply = await self.ask((bucket, key))
        if reply is None:
            raise DeviceError("the gateway does not answer")
        if reply.no_such_bucket:
            raise NotFoundError(f"no bucket {bucket[:255]!r}")
        if reply.versions is None:
            raise DeviceError(reply.waiting or reply.problem)
        return reply.versions
