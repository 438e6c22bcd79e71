"""Collects the archive of `vastskyctl report`.

Only the sources listed here are read. State directories, /run/vastsky, configfs and the properties
of units contain secrets. Logs can quote some, so all text is also redacted.
"""

import io
import os
import re
import tarfile
import time
from collections.abc import Iterator
from typing import IO

import msgspec

from vastskyd.cli.client import Client
from vastskyd.cli.simulation import VARIABLE, is_simulated
from vastskyd.cli.time_limit import run_timeout
from vastskyd.config import files, settings, view
from vastskyd.model.api import requests
from vastskyd.model.errors import UnreachableError, VastskyError
from vastskyd.model.record import Record

LIMIT_S = 30.0
OUTPUT_MAX_BYTES = 32 << 20
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}
_REQUESTS = {
    "local": requests.ShowLocal(),
    "status": requests.ShowStatus(),
    "events": requests.ListEvents(limit=1000),
    "jobs": requests.ListJobs(),
    "nodes": requests.ListNodes(),
    "disks": requests.ListDisks(),
    "shares": requests.ListShares(),
    "stores": requests.ListStores(),
    "backup-targets": requests.ListBackupTargets(),
    "volumes": requests.ListVolumes(),  # last, because it can time out in a large cluster
}
_JOURNAL = "journalctl --utc --output=short-iso-precise --lines=10000"
# None of these waits for I/O on a volume.
_COMMANDS = {
    "system": "cat /etc/os-release /proc/version /proc/uptime /proc/meminfo /proc/modules",
    "mdstat": "cat /proc/mdstat",
    "dm-info": "dmsetup info --columns",
    "dm-table": "dmsetup table",
    "dm-status": "dmsetup status --noflush",
    "block-devices": "lsblk --output NAME,MAJ:MIN,SIZE,TYPE,LOG-SEC,MODEL,MOUNTPOINT",
    "network": "ip -statistics address",
    "units": "systemctl list-units --all --full vastsky*",
    # Not vastsky-notify, whose program may print credentials of its own.
    "journal": f"{_JOURNAL} -u vastskyd -u vastsky-[!n]* -u vastsky-n[!o]*",
    "kernel": f"{_JOURNAL} _TRANSPORT=kernel",
}
_SECRET = re.compile(
    r"""[0-9a-f]{32,}  # keys, password hashes, and the secrets in export names and host NQNs
    | vsky1-[\w-]+ | DHHC-1:[\w:+/=]+
    | -----BEGIN[A-Z ]*PRIVATE\ KEY-----[^"]*?(?:KEY-----|(?=")|\Z)
    | (?<=://)[^\s/"\\:]*:[^\s/"\\]+(?=@)
    | (?:(?<=password=)|(?<=secret=)|(?<=token=)|(?<=key=))[^\s"\\]+""",
    re.VERBOSE | re.IGNORECASE,
)


def write_report(output: IO[bytes], folder: str) -> tuple[str, ...]:
    """Writes the archive. Returns what could not be collected, and why."""
    missing: list[str] = []
    with tarfile.open(fileobj=output, mode="w|gz") as archive:
        for name, text in _collect(missing):
            content = _SECRET.sub("REDACTED", text).encode()
            member = tarfile.TarInfo(f"{folder}/{name}")
            member.size, member.mtime = len(content), int(time.time())
            archive.addfile(member, io.BytesIO(content))
    return tuple(missing)


def _collect(missing: list[str]) -> Iterator[tuple[str, str]]:
    with Client(timeout_s=LIMIT_S, may_start=False) as client:
        for name, request in _REQUESTS.items():
            try:
                yield f"{name}.json", _json(client.ask(request, Record))
            except UnreachableError as error:
                missing.append(f"{name} and the remaining lists: {error.message}")
                break
            except VastskyError as error:
                missing.append(f"{name}: {error.message}")
    commands = {name: line.split() for name, line in _COMMANDS.items()}
    if is_simulated():
        commands = {"journal": ["cat", f"{os.environ[VARIABLE]}/vastskyd.log"]}
    elif (reading := files.read(settings.DEFAULT_PATH, needed=False)).mistakes:
        missing.append("config: it has errors, which `vastskyd --check-config` lists")
    else:
        yield "config.json", _json(view.view(reading))
    for name, argv in commands.items():
        status, text = _run(argv)
        yield f"{name}.txt", text
        if status:
            missing.append(f"{name}: {argv[0]} {'timed out' if status < 0 else 'failed'}")
    yield "missing.txt", "".join(f"{each}\n" for each in missing)


def _run(argv: list[str]) -> tuple[int, str]:
    """Returns even if the command hangs in the kernel: timeout(1) also kills itself, and no pipe
    stays open."""
    argv = ["--signal=KILL", str(LIMIT_S), *argv]
    with open(os.memfd_create("output"), "w+b") as file:
        status = run_timeout(argv, LIMIT_S, stdout=file, stderr=file, env=ENVIRONMENT)
        file.seek(0)
        return status, file.read(OUTPUT_MAX_BYTES).decode(errors="replace")


def _json(record: Record) -> str:
    return msgspec.json.format(msgspec.json.encode(record)).decode()
