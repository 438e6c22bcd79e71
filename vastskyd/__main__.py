"""The entry point of vastskyd."""

import sys

from vastskyd.core_dumps import omit_memory


def main() -> None:
    """Runs the program. Clients wait for `--tickle` during a failover, so it bypasses argparse."""
    omit_memory()
    match sys.argv[1:]:
        case ["--tickle", directory] if directory.startswith("/"):
            from vastskyd.services import tickle  # noqa: PLC0415 — see above

            tickle.run(directory)
        case _:
            from vastskyd import command_line  # noqa: PLC0415 — see above

            command_line.main()


if __name__ == "__main__":
    main()
