"""Keeps keys and passwords out of core dumps."""


def omit_memory() -> None:
    """Excludes all memory from the core dumps of this process and its children. The kernel does not
    enforce RLIMIT_CORE for dumps that it pipes to a program (core(5))."""
    try:
        with open("/proc/self/coredump_filter", "wb", buffering=0) as file:
            file.write(b"0")
    except OSError:  # a kernel without core dumps, or no /proc
        pass
