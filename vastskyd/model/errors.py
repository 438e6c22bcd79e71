"""Defines the errors that are returned to users and to other hosts.

Each has a message and, where possible, a hint with the next step. Between hosts and on D-Bus an
error is identified by its `code`.
"""

from typing import ClassVar, Final

import msgspec

# Messages and hints are truncated to this many characters when they are sent or stored.
TEXT_LENGTH_MAX: Final = 4000


class VastskyError(Exception):
    """Base of all errors; never raised itself."""

    code: ClassVar[str] = "Failed"

    def __init__(self, message: str, *, hint: str = "") -> None:
        super().__init__(message)
        self.message = message
        self.hint = hint


class InvalidError(VastskyError):
    """The request is malformed; retrying it unchanged cannot succeed."""

    code = "Invalid"


class NotFoundError(VastskyError):
    """No such object."""

    code = "NotFound"


class ExistsError(VastskyError):
    """An object of that name exists already."""

    code = "Exists"


class BusyError(VastskyError):
    """The object is in use, and the message names the user; or the server is overloaded."""

    code = "Busy"


class NoSpaceError(VastskyError):
    """No disk has space for the request, or the manager cannot store more records. The message says
    what is missing."""

    code = "NoSpace"


class UnreachableError(VastskyError):
    """The peer is unreachable or timed out.

    After a timeout, it may still have carried out the request.
    """

    code = "Unreachable"


class RefusedError(UnreachableError):
    """The leader refused the request because another host is unreachable. Unlike a lost answer,
    this is not retried. Users receive UnreachableError."""

    peer_code: ClassVar[str] = "Refused"


class RemovedError(UnreachableError):
    """The managers refuse this host because it has left the cluster. Users receive
    UnreachableError."""


class NotLeadingError(VastskyError):
    """Another manager leads the cluster. The request was not carried out."""

    code = "NotLeading"


class ConflictError(VastskyError):
    """The object's state does not allow this now."""

    code = "Conflict"


class AddressInUseError(ConflictError):
    """Another machine answers for a new floating address, or a former share's clients may still use
    it. The option `force_address` overrides that."""

    code = "AddressInUse"


class DeniedError(VastskyError):
    """The caller may not do this, or entered a wrong password."""

    code = "Denied"


class SupersededError(DeniedError):
    """The cluster was recovered without this host. Users receive DeniedError."""

    peer_code: ClassVar[str] = "Superseded"


class RivalError(DeniedError):
    """The refused host has a later history. Users receive DeniedError."""

    peer_code: ClassVar[str] = "Rival"


class DeniedCanObtainError(DeniedError):
    """The caller needs an administrator's password for this, and was not asked for one."""

    code = "DeniedCanObtain"


class DeniedDismissedError(DeniedError):
    """The caller needs an administrator's password for this, and entered none."""

    code = "DeniedDismissed"


class CancelledError(VastskyError):
    """The job was cancelled."""

    code = "Cancelled"


class DeviceError(VastskyError):
    """An operation failed in a device, the kernel or a system tool."""

    code = "Device"


class LateError(DeviceError):
    """A kernel call timed out and may still complete. Sent to peers as DeviceError."""


class DamagedError(VastskyError):
    """Stored data is damaged or has an unknown version."""

    code = "Damaged"


class FailedError(VastskyError):
    """An internal error in vastskyd; its journal has the details."""

    code = "Failed"


_ALL: tuple[type[VastskyError], ...] = (
    InvalidError, NotFoundError, ExistsError, BusyError, NoSpaceError, UnreachableError,
    NotLeadingError, ConflictError, DeniedError, DeniedCanObtainError, DeniedDismissedError,
    CancelledError, DeviceError, DamagedError, FailedError, AddressInUseError,
)  # fmt: skip
BY_CODE = {kind.code: kind for kind in _ALL}
_BY_PEER_CODE = {
    RefusedError.peer_code: RefusedError,
    SupersededError.peer_code: SupersededError,
    RivalError.peer_code: RivalError,
}


def from_code(code: str, message: str, hint: str = "") -> VastskyError:
    """Returns the error with this code, or FailedError if the code is unknown."""
    kind = _BY_PEER_CODE.get(code) or BY_CODE.get(code, FailedError)
    return kind(message, hint=hint)


# msgspec does not wrap two Python errors: UnicodeDecodeError for text that is not UTF-8, and
# RecursionError for data that is nested too deeply.
DECODE_ERRORS: Final = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
