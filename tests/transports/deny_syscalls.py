"""Usage: deny_syscalls.py NAMES PROGRAM [ARGUMENT...]. Acts like SystemCallFilter=~NAMES."""

import ctypes
import errno
import os
import sys

ALLOW, FAIL = 0x7FFF0000, 0x00050000  # SCMP_ACT_ALLOW and SCMP_ACT_ERRNO of seccomp.h

if __name__ == "__main__":
    library = ctypes.CDLL("libseccomp.so.2")
    library.seccomp_init.restype = ctypes.c_void_p
    rules = ctypes.c_void_p(library.seccomp_init(ALLOW))
    for name in sys.argv[1].split():
        number = library.seccomp_syscall_resolve_name(name.encode())
        assert library.seccomp_rule_add(rules, FAIL | errno.EPERM, number, 0) == 0
    assert library.seccomp_load(rules) == 0
    os.execvp(sys.argv[2], sys.argv[2:])
