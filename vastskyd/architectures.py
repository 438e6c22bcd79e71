"""The CPU architectures on which vastskyd cannot run."""

import platform

# vastskyd's ioctl numbers follow include/uapi/asm-generic/ioctl.h. These architectures encode a
# request's direction differently (arch/*/include/uapi/asm/ioctl.h), so that the same number means
# another request or none. The names are prefixes of `uname -m`.
_OTHER_IOCTL_ENCODING = ("alpha", "mips", "parisc", "ppc", "sparc")


def architecture_refusal() -> str:
    """Returns why vastskyd cannot run on this host's architecture, or "" if it can."""
    machine = platform.machine()
    if not machine.startswith(_OTHER_IOCTL_ENCODING):
        return ""
    return (
        f"vastskyd does not support the architecture {machine}, whose kernel uses other ioctl"
        " numbers; use an amd64 or arm64 host"
    )
