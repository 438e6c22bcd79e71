"""Reads the options and the configuration of vastskyd, and starts the daemon."""

import argparse
import os
import sys
from functools import partial
from pathlib import Path

from vastskyd import __version__
from vastskyd.architectures import architecture_refusal
from vastskyd.config.system_paths import start_hint


def main() -> None:
    """Runs the program. Exits with status 1 on failure, and 2 if a restart would not help.

    Modules are imported only when needed: `systemctl reload` waits for `--check-config`.
    """
    parser = _parser()
    arguments = parser.parse_args()
    own = {"simulate", "command", "hosts", "disk_size", "no_cluster"}
    if arguments.simulate:
        if {name for name, value in vars(arguments).items() if value} - own:
            parser.error("--simulate cannot be combined with other options")
        from vastskyd.simulator.live.main import simulate  # noqa: PLC0415 — see above

        hosts, size = arguments.hosts or "3", arguments.disk_size or "128G"
        sys.exit(simulate(arguments.command, hosts, size, founded=not arguments.no_cluster))
    if arguments.hosts or arguments.disk_size or arguments.no_cluster:
        parser.error("--hosts, --disk-size and --no-cluster need --simulate")
    if arguments.command:
        parser.error(f"unrecognized arguments: {' '.join(arguments.command)}")
    if arguments.install_system_files or arguments.remove_system_files:
        from vastskyd.install import command  # noqa: PLC0415 — see above

        sys.exit(command.main(remove=arguments.remove_system_files, dry_run=arguments.dry_run))
    if arguments.dry_run:
        parser.error("--dry-run needs --install-system-files or --remove-system-files")
    if arguments.let_go:
        from vastskyd import program  # noqa: PLC0415 — see above

        program.let_volumes_go()
        return
    if arguments.tickle is not None:
        from vastskyd.services import tickle  # noqa: PLC0415 — see above

        tickle.run(arguments.tickle)
    if array := arguments.sync_array or arguments.release_array:
        from vastskyd.kernel.md import windows  # noqa: PLC0415 — see above

        windows.main(array, release_only=not arguments.sync_array)
        return
    if arguments.backup_job is not None:
        from vastskyd.backups import job  # noqa: PLC0415 — see above

        sys.exit(job.main(arguments.backup_job))
    _run_daemon(arguments.config, check_only=arguments.check_config)


def _run_daemon(config: Path | None, *, check_only: bool) -> None:
    from vastskyd.config.files import load  # noqa: PLC0415 — see main
    from vastskyd.config.settings import DEFAULT_PATH  # noqa: PLC0415
    from vastskyd.model.errors import InvalidError  # noqa: PLC0415

    read = partial(load, config or DEFAULT_PATH, needed=config is not None)
    warnings: list[str] = []
    try:
        loaded = read(warn=warnings.append)
    except InvalidError as error:
        sys.stderr.write(f"{error.message}\n")
        sys.exit(2)
    if check_only:  # scripts may take any text on standard error for a failure
        sys.stdout.writelines(f"warning: {each}\n" for each in warnings)
        return
    if refusal := architecture_refusal():
        sys.stderr.write(f"{refusal}\n")
        sys.exit(2)
    if os.geteuid() != 0:
        hint = start_hint("use `systemctl start vastskyd`")
        sys.stderr.write(f"vastskyd must run as root; {hint}\n")
        sys.exit(1)
    from vastskyd import program  # noqa: PLC0415 — see main

    program.run(loaded, warnings, partial(read, warn=program.log_warning))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="vastskyd", description="The Vastsky storage daemon.")
    parser.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        help="read FILE instead of /etc/vastsky/vastskyd.toml",
    )
    parser.add_argument(
        "--check-config", action="store_true", help="check the configuration and exit"
    )
    _add_unit_options(parser)
    _add_install_options(parser)
    parser.add_argument(
        "--simulate",
        action="store_true",
        help="try Vastsky on a simulated cluster, without root: start a shell, or run -- COMMAND",
    )
    group = parser.add_argument_group("with --simulate")
    group.add_argument("--hosts", metavar="N|NAME,...", help="the hosts (default: 3)")
    group.add_argument("--disk-size", metavar="SIZE", help="the size of each disk (default: 128G)")
    group.add_argument("--no-cluster", action="store_true", help="start before `cluster init`")
    group.add_argument("command", nargs="*", metavar="COMMAND", help="run it instead of a shell")
    parser.add_argument("--version", action="version", version=f"vastskyd {__version__}")
    return parser


def _add_unit_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--let-go",
        action="store_true",
        help="deactivate this host's volumes (run by vastsky-let-go.service at shutdown)",
    )
    parser.add_argument(
        "--tickle",
        metavar="DIRECTORY",
        help="make a served volume's clients reconnect (run by vastsky-tickle@.service)",
    )
    parser.add_argument(
        "--backup-job",
        type=Path,
        metavar="DIRECTORY",
        help="work on a backup target (run by vastsky-backup-job@.service)",
    )
    parser.add_argument(
        "--sync-array",
        metavar="NAME",
        help="advance the sync of a parity array (run by vastsky-sync@.service)",
    )
    parser.add_argument(
        "--release-array",
        metavar="NAME",
        help="resume the writes that --sync-array has held (run by vastsky-sync@.service)",
    )


def _add_install_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("after an installation with pip")
    action = group.add_mutually_exclusive_group()
    action.add_argument(
        "--install-system-files",
        action="store_true",
        help="install the systemd units, udev rules, and D-Bus and polkit files",
    )
    action.add_argument(
        "--remove-system-files", action="store_true", help="stop vastskyd and remove these files"
    )
    group.add_argument("--dry-run", action="store_true", help="only show what would be changed")
