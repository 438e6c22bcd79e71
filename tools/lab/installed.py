"""A template with packages installed: what dpkg does once need not be done by every copy.

The packages are installed by dpkg in a running copy of the plain template, as a user would, but
their services are not started: that happens in each copy, once it has a name and ids of its own.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from .bytecode import package_bytecode
from .host import build_once, digest
from .template import Template, copy_of, saved_guest

POLICY = '#!/bin/sh\ncase " $* " in *" start "* | *" restart "*) exit 101 ;; esac\n'
POLICY_FILE = "/usr/sbin/policy-rc.d"
INSTALL = f"""
set -e
tar -C / -xzf /run/install/bytecode
DEBIAN_FRONTEND=noninteractive dpkg --force-unsafe-io -i /run/install/*.deb
rm -r {POLICY_FILE} /run/install
udevadm settle
sync
"""
KEPT = 4
"""How many installed templates the cache keeps: every new build of a package makes one."""


def ensure_installed(base: Template, debs: Sequence[Path]) -> Template:
    """The template with these packages; made when it is not in the cache."""
    if not debs:
        return base
    key = digest(base.key, POLICY, Path(__file__), *debs)
    text = "installing the packages in the template guest (about 25 s, once per build)"
    final = build_once("installed", key, text, lambda work: build(work, base, debs), newest=KEPT)
    return replace(base, key=key, folder=final, packages=tuple(deb.name for deb in debs))


def build(work: Path, base: Template, debs: Sequence[Path]) -> None:
    """Restore the plain template, install the packages without starting services, and save it."""
    copy_of(base, work).rename(work / "disk.qcow2")
    with saved_guest(work, base, restored=True) as guest:
        guest.put(POLICY_FILE, POLICY.encode(), mode=0o755)
        guest.put("/run/install/bytecode", package_bytecode(debs))
        for deb in debs:
            guest.put(f"/run/install/{deb.name}", deb.read_bytes())
        guest.run(INSTALL, timeout_s=300)
