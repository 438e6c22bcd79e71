"""Faults of VastSky's XML-RPC API, version 5. A fault code is a Linux errno value."""

import errno
from typing import Final

from vastskyd.model.errors import (
    BusyError,
    CancelledError,
    ConflictError,
    DeniedError,
    ExistsError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
    UnreachableError,
    VastskyError,
)

INTERNAL: Final = 500

_CODES: tuple[tuple[type[VastskyError], int], ...] = (
    (NotFoundError, errno.ENOENT),
    (ExistsError, errno.EEXIST),
    (InvalidError, errno.EINVAL),
    (NoSpaceError, errno.ENOSPC),
    (BusyError, errno.EBUSY),
    (ConflictError, errno.EBUSY),
    (UnreachableError, errno.EHOSTDOWN),
    (DeniedError, errno.EACCES),
    (CancelledError, errno.ECANCELED),
)


class FaultError(Exception):
    """A fault to return to the client. VastSky's clients show only the errno text for `code`."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.code = code
        self.text = text


def fault_of(error: VastskyError) -> FaultError:
    code = next((code for kind, code in _CODES if isinstance(error, kind)), INTERNAL)
    return FaultError(code, f"{error.message} ({error.hint})" if error.hint else error.message)
