"""Converts errors to D-Bus error replies and back.

An error's name is `org.vastsky.Vastsky1.Error.<code>`. Its only argument is a string: the first
line is the message, and the text after the first newline, if any, is a hint at the next step.
Clients that know nothing about hints show both.
"""

from vastskyd.dbus.object_paths import BUS_NAME
from vastskyd.dbus.variants import clean_text
from vastskyd.model.errors import FailedError, VastskyError, from_code

ERROR_PREFIX = f"{BUS_NAME}.Error."
MAX_TEXT = 4096


class ProtocolError(Exception):
    """Reports a call that does not match the interface, as `org.freedesktop.DBus.Error.<name>`."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(message)
        self.name = f"org.freedesktop.DBus.Error.{name}"
        self.message = message


def internal_error() -> FailedError:
    return FailedError("internal error in vastskyd", hint="see `journalctl -u vastskyd`")


def error_text(error: VastskyError) -> str:
    message = " ".join(error.message.splitlines())
    whole = f"{message}\n{error.hint}" if error.hint else message
    return clean_text(whole)[:MAX_TEXT]


def name_and_text(error: VastskyError | ProtocolError) -> tuple[str, str]:
    if isinstance(error, ProtocolError):
        return error.name, clean_text(error.message)[:MAX_TEXT]
    return ERROR_PREFIX + error.code, error_text(error)


def error_in(name: str, body: str) -> VastskyError | None:
    """Returns the vastskyd error in an error reply, or None if another program reported it."""
    if not name.startswith(ERROR_PREFIX):
        return None
    message, _, hint = body.partition("\n")
    return from_code(name.removeprefix(ERROR_PREFIX), message, hint)
