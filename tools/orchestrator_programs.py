"""Provides Nomad, Helm and the Kubernetes API server to the tests of the CSI driver.

Debian has none of them, so they come from conda-forge.
"""

import shutil
from pathlib import Path

from tools.lab.host import BUILD_LIMIT_S, build_once, digest, run_host

PACKAGES = ("kubernetes-server=1.34", "kubernetes-client=1.34", "kubernetes-helm=4", "nomad=1.11")


def installed() -> Path:
    """Returns the directory of the programs."""
    text = "installing Nomad, Helm and Kubernetes from conda-forge (200 MB, once)"
    return build_once("orchestrators", digest(*PACKAGES), text, _install) / "tree/bin"


def _install(work: Path) -> None:
    argv = ["micromamba", "create", "--yes", "--override-channels", "--channel=conda-forge"]
    downloads = work / "downloads"
    downloads.mkdir()
    argv += [f"--prefix={work}/tree", *PACKAGES]
    run_host(argv, BUILD_LIMIT_S, env={"CONDA_PKGS_DIRS": str(downloads)})
    shutil.rmtree(downloads)
