"""Defines `vastskyctl cluster backup` and `vastskyctl cluster restore`, which work without
vastskyd."""

import os
import re
import stat
import subprocess
import sys
import time
from pathlib import Path
from typing import IO, TYPE_CHECKING

import click

from vastskyd.cli.new_file import make_private, new_file
from vastskyd.cli.options import json_option, option, yes_option
from vastskyd.cli.outcome import wants_json
from vastskyd.cli.output.text import confirm, print_json, print_properties, print_result, say
from vastskyd.cli.simulation import refuse_in_simulation
from vastskyd.model.errors import DeniedError, DeviceError, InvalidError
from vastskyd.model.times import shown_time

if TYPE_CHECKING:
    from vastskyd.node.backup import Backup, BackupView

RESTART = ("systemctl", "restart", "vastskyd.service")
RESTART_LIMIT_S = 120

config_option = option(
    "--config", type=click.Path(path_type=Path), metavar="FILE",
    help="Read this file instead of vastskyd's default configuration.",
)  # fmt: skip


@click.command()
@click.argument("target", metavar="FILE|DIRECTORY|-", type=click.Path(readable=False))
@option("--keep", type=click.IntRange(1, 10_000), metavar="N",
        help="Keep only this cluster's newest N backups in DIRECTORY.")  # fmt: skip
@option("--allow-readable", is_flag=True, help="Write the backup even if its file system shows"
        " it as readable by other users.")  # fmt: skip
@config_option
@json_option
def backup(target: str, keep: int | None, allow_readable: bool, config: Path | None) -> None:
    """Back up the manager's identity, CA key and database.

    Run this as root on the manager; vastskyd need not be running. In a DIRECTORY, the file gets a
    timestamped name. With -, the backup is written to standard output. It contains the CA's private
    key: keep it secret, and store it on another host. For volume data, see `backup create`.

    \b
    Examples:
      vastskyctl cluster backup /mnt/nas --keep 14
      vastskyctl cluster backup - | ssh other 'umask 077; cat > vastsky.tar.gz'

    With --json: BackupView.
    \f
    The file is readable by root only. vastsky-backup@.timer creates a backup every day; see
    vastskyd(8).
    """
    from vastskyd.node.backup import collect, write  # noqa: PLC0415 - slow to load

    refuse_in_simulation("cluster backup", "state directory")
    _require_root()
    is_directory = Path(target).is_dir()
    if keep and not is_directory:
        raise click.UsageError("--keep needs a directory")
    if target == "-" and wants_json():
        raise click.UsageError("--json cannot be combined with -")
    archive = collect(_state_dir(config), time.time())
    name = (
        f"{_prefix(archive)}{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime(archive.made_s))}.tar.gz"
    )
    file = str(Path(target) / name) if is_directory else target
    view = archive.view(file)  # fails if the database in it is unreadable
    try:
        with new_file(file) as output:
            if not (make_private(output) or allow_readable):
                raise _readable_error(file)
            write(archive, output)
            output.flush()
            _check(output, archive, file)
    except OSError as error:
        raise DeviceError(f"cannot write {file}: {error.strerror}") from error
    for old in _older(Path(file), archive, keep) if keep else ():
        old.unlink()
    what = f"{view.nodes} nodes, {view.disks} disks and {view.volumes} volumes"
    print_result(view, f"{file}: cluster {view.cluster_name} with {what}", err=target == "-")


def _readable_error(file: str) -> DeniedError:
    where = "the standard output" if file == "-" else file
    return DeniedError(
        f"other users could read the CA key in {where}, because its file system ignores modes",
        hint="mount it with file_mode=0600 (SMB) or fmask=0177 (FAT), or choose another place; if"
        " its server keeps other users out, add --allow-readable",
    )


def _prefix(archive: "Backup") -> str:
    return f"vastsky-{archive.identity.cluster}-"


def _older(new: Path, archive: "Backup", keep: int) -> list[Path]:
    """Returns all but the newest backups of the cluster. Those with a later time than the new one
    do not count: one of the two times is wrong."""
    name = re.compile(re.escape(_prefix(archive)) + r"\d{8}T\d{6}Z\.tar\.gz")
    found = (each for each in new.parent.iterdir() if name.fullmatch(each.name))
    return sorted(each for each in found if each <= new)[:-keep]


def _check(output: IO[bytes], archive: "Backup", file: str) -> None:
    """Reads the file back, and raises DeviceError if it differs from the backup."""
    from vastskyd.node.backup import is_readable  # noqa: PLC0415 - slow to load

    if file == "-" or not stat.S_ISREG(os.fstat(output.fileno()).st_mode):
        return
    with Path(f"/proc/self/fd/{output.fileno()}").open("rb") as written:
        if not is_readable(written, archive):
            raise DeviceError(f"{file} cannot be read back", hint="try another disk")


@click.command()
@click.argument("file", metavar="FILE|-", type=click.Path(readable=False))
@option("--dry-run", is_flag=True, help="Verify the backup and show its contents.")
@config_option
@yes_option
@json_option
def restore(file: str, dry_run: bool, config: Path | None, yes: bool) -> None:
    """Restore a lost manager on this host from a backup.

    This host takes over the lost manager's name and addresses, and must not belong to a cluster.
    Afterwards, run `vastskyctl cluster recover` to rebuild the database from the disks, which are
    more recent. Only events, join tokens, backup targets, and volume and cluster settings are taken
    from the backup. If this host has other addresses, then run `vastskyctl join TOKEN` with them.

    \b
    Examples:
      vastskyctl cluster restore vastsky.tar.gz --dry-run
      vastskyctl cluster restore vastsky.tar.gz

    With --json: BackupView.
    """
    from vastskyd.node import backup as backups  # noqa: PLC0415 - slow to load

    refuse_in_simulation("cluster restore", "state directory")
    _require_root()
    found = _read(file)
    view = found.view(file)
    state_dir = _state_dir(config)
    if not dry_run:
        backups.check_empty(state_dir)
    if not wants_json():
        _show(view)
    if not dry_run:
        confirm(f"Restore manager {view.node} on this host?", yes=yes)
        backups.restore(found, state_dir)
        _restart()
    if wants_json():
        print_json(view, changed=True)
    elif not dry_run:
        say(
            f"this host is {view.node}; next, with all other hosts up: `vastskyctl cluster recover`"
        )


def _read(file: str) -> "Backup":
    from vastskyd.node.backup import parse  # noqa: PLC0415 - slow to load

    if file == "-":
        return parse(sys.stdin.buffer)
    try:
        with Path(file).open("rb") as source:
            return parse(source)
    except OSError as error:
        raise InvalidError(f"cannot read {file}: {error.strerror}") from error


def _show(view: "BackupView") -> None:
    from vastskyd.node.addresses import can_bind  # noqa: PLC0415 - slow to load

    missing = [address for address in view.addresses if not can_bind(address)]
    lacks = f" (this host does not have {', '.join(missing)})" if missing else ""
    print_properties(
        ("Cluster", f"{view.cluster_name} ({view.cluster})"),
        ("Node", view.node),
        ("Addresses", f"{', '.join(view.addresses)}{lacks}"),
        ("Records", f"{view.nodes} nodes, {view.disks} disks, {view.volumes} volumes"),
        ("Created", shown_time(view.made_s) if view.made_s else "unknown"),
    )


def _restart() -> None:
    """Restarts vastskyd, so that it loads the restored identity."""
    try:
        done = subprocess.run(
            RESTART, capture_output=True, text=True, timeout=RESTART_LIMIT_S, check=False
        )
        problem = done.stderr.strip() if done.returncode else ""
    except (OSError, subprocess.TimeoutExpired) as error:
        problem = str(error)
    if problem:
        say(f"cannot restart vastskyd ({problem}); run `{' '.join(RESTART)}`", err=True)


def _require_root() -> None:
    if os.geteuid() != 0:
        raise DeniedError("this command requires root", hint="run it as root: sudo vastskyctl ...")


def _state_dir(config: Path | None) -> Path:
    from vastskyd.config.files import load  # noqa: PLC0415 - only these commands need it
    from vastskyd.config.settings import DEFAULT_PATH  # noqa: PLC0415

    return load(config or DEFAULT_PATH, needed=config is not None).state_path
