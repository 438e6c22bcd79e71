"""Builds the packages of an earlier release, generates its samples, or compares its commands."""

import argparse
import sys
from pathlib import Path

from tools.releases import history
from tools.releases.compare import compare


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.releases", description=__doc__)
    parser.add_argument("action", choices=("packages", "samples", "compare"))
    parser.add_argument("version", choices=history.RELEASES)
    parser.add_argument("--output", type=Path, help="default: tests/samples/VERSION")
    arguments = parser.parse_args()
    if arguments.action == "packages":
        print(*history.packages(arguments.version), sep="\n")
        return
    if arguments.action == "compare":
        print(compare(arguments.version))
        return
    if arguments.version == "0.2.0":
        parser.error("the generator needs release 0.3.0 or later")
    output = arguments.output or history.ROOT / "tests/samples" / arguments.version
    if output.exists():
        parser.error(f"{output} exists, and samples are never replaced: use --output")
    history.run_python(arguments.version, "-m", "samples", str(output.resolve()))


if __name__ == "__main__":
    try:
        main()
    except history.ReleaseError as error:
        sys.exit(str(error))
