"""Downloads packages that only some tests need in their guests."""

import subprocess
from pathlib import Path

from .guestroot import SUITE
from .host import build_once, digest
from .kernels import fetch_package


def download_for_guests(package: str) -> Path:
    """Returns a package of the guests' release of Debian."""
    folder = build_once(
        "package",
        digest(SUITE, package),
        f"downloading {package} (about 15 s, once)",
        lambda work: fetch_package(package, work / "tree"),
    )
    (found,) = (folder / "tree").glob(f"{package}_*.deb")
    return found


def download(package: str, directory: Path) -> Path:
    """Returns a package of this machine's release of Debian."""
    for old in directory.glob(f"{package}_*.deb"):
        return old
    directory.mkdir(exist_ok=True)
    subprocess.run(["apt-get", "download", package], cwd=directory, check=True)
    (found,) = directory.glob(f"{package}_*.deb")
    return found
