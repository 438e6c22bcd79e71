"""Builds the packages of an earlier release, generates its samples, or compares its commands."""

import argparse
import sys
import tempfile
from pathlib import Path

from tools import backup_programs
from tools.releases import history
from tools.releases.compare import compare
from vastskyd.model.protocol.previous_release import RELEASE


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.releases", description=__doc__)
    parser.add_argument("action", choices=("packages", "samples", "compare"))
    parser.add_argument("version", choices=history.RELEASES, nargs="?", default=RELEASE)
    parser.add_argument("--output", type=Path, help="default: tests/samples/VERSION")
    arguments = parser.parse_args()
    if arguments.action == "packages":
        print(*history.packages(arguments.version), sep="\n")
        return
    if arguments.action == "compare":
        if arguments.version != RELEASE:
            parser.error(f"commands are compared only with {RELEASE}")
        print(compare())
        return
    if arguments.version == "0.2.0":
        parser.error("the generator needs release 0.3.0 or later")
    output = arguments.output or history.ROOT / "tests/samples" / arguments.version
    if output.exists():
        parser.error(f"{output} exists, and samples are never replaced: use --output")
    write_samples(arguments.version, output.resolve())


def write_samples(version: str, output: Path) -> None:
    """The release's own helper for restic and pyfuse3 would work only with Debian's Python."""
    with tempfile.TemporaryDirectory() as programs:
        if history.RELEASES[version].level > 1:
            backup_programs.link_into(Path(programs))
        history.run_python(version, "-m", "samples", str(output), programs)


if __name__ == "__main__":
    try:
        main()
    except history.ReleaseError as error:
        sys.exit(str(error))
