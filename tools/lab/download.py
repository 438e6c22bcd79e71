"""Downloads packages that only some tests need in their guests."""

import subprocess
from pathlib import Path


def download(package: str, directory: Path) -> Path:
    """Returns a package of this machine's release of Debian."""
    for old in directory.glob(f"{package}_*.deb"):
        return old
    directory.mkdir(exist_ok=True)
    subprocess.run(["apt-get", "download", package], cwd=directory, check=True)
    (found,) = directory.glob(f"{package}_*.deb")
    return found
