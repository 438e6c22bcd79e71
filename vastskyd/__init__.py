"""Cluster block storage for Linux hosts."""

import os

__version__ = "0.11.0"

# This is the newest of the interfaces in question. Other Pythons are spared the import of ctypes.
if not hasattr(os, "pidfd_open"):
    from .missing_linux_api import add

    add()
