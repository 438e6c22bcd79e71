"""Determines which commit the work tree in the current directory holds."""

import subprocess
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Checkout:
    """`changes` lists the modified and the untracked files. `written_ns` is the time of the last
    write to a tracked file, which also reveals an edit that has been undone."""

    head: str | None
    changes: tuple[str, ...]
    written_ns: int

    @property
    def commit(self) -> str | None:
        """The commit that the files are equal to, if any."""
        return None if self.changes else self.head


def _git(*arguments: str) -> str | None:
    command = ["git", "--no-optional-locks", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stdout if done.returncode == 0 else None


def _is_result(file: str, results: Path) -> bool:
    folder = Path(file).resolve().parent
    return folder.parent == results.resolve() and folder.name.startswith("seed-")


def read_checkout(results: Path) -> Checkout:
    """Returns the state of the work tree, in which the directory of results may be."""
    head = _git("rev-parse", "HEAD")
    status = _git("status", "--porcelain", "-z", "--no-renames", "--untracked-files=all")
    tracked = _git("ls-files", "-z")
    if head is None or status is None or not tracked:
        return Checkout(None, (), 0)
    changes = tuple(
        entry[3:]
        for entry in status.split("\0")[:-1]
        if not (entry[:2] == "??" and _is_result(entry[3:], results))
    )
    written_ns = 0
    for file in tracked.split("\0")[:-1]:
        with suppress(FileNotFoundError):
            written_ns = max(written_ns, Path(file).lstat().st_mtime_ns)
    return Checkout(head.strip(), changes, written_ns)


def history_of(checkout: Checkout) -> list[str]:
    """Returns the checkout's commit and its ancestors, the newest first."""
    return (_git("rev-list", "--topo-order", checkout.head) or "").split() if checkout.head else []
