"""Reads passwords and keys from a file, standard input or a prompt.

They are never accepted as arguments, which other users can see, and never appear in an error.
"""

import codecs
import sys
import unicodedata
from collections.abc import Callable
from typing import Any

import click

from vastskyd.cli.options import not_empty, option
from vastskyd.model.errors import DeniedError, InvalidError, NotFoundError

STDIN = "-"
FILE_BYTES_MAX = 1024 * 1024  # a bundle of all public CA certificates has about 200 KiB
_DER_SEQUENCE = (b"\x30\x81", b"\x30\x82")  # never the start of UTF-8 text


class CommandWithSecret(click.Command):
    """Does not quote extra arguments in its error, because one may be the secret."""

    allow_extra_args = True

    def invoke(self, ctx: click.Context) -> object:
        if ctx.args:
            file = next(each.opts[0] for each in self.params if each.opts[0].endswith("-file"))
            ctx.fail(f"too many arguments; a password or secret is never an argument: see {file}")
        return super().invoke(ctx)


def file_option[F: Callable[..., Any]](name: str, help_text: str) -> Callable[[F], F]:
    """Declares an option that names a file for `read_text` or `secret_from`."""
    return option(
        name, metavar="FILE", type=click.Path(allow_dash=True, readable=False),
        callback=not_empty, help=help_text,
    )  # fmt: skip


password_file_option = file_option(
    "--password-file", "Read the password from FILE, or from standard input if FILE is -."
)


def secret_from(file: str | None, what: str, *, confirm: bool = False) -> str:
    """Returns the secret in `file`. Without a file, prompts on a terminal, and reads standard input
    otherwise. `what` names the secret, as in "password"."""
    if file in (None, STDIN) and sys.stdin.isatty():
        return ask_secret(what, confirm=confirm)
    file = file or STDIN
    return _only_line(read_text(file, what), f"the {what} {_origin(file)}")


def ask_secret(what: str, *, confirm: bool = False, optional: bool = False) -> str:
    """Prompts without echo; twice if `confirm`. An `optional` secret may be empty."""
    while True:
        typed = _prompt(what[0].upper() + what[1:], "" if optional else None)
        if not typed:
            return ""
        if not confirm or typed == _prompt("Repeat it", None):
            return _only_line(typed, f"the {what}")
        click.echo("The two entries differ. Try again.", err=True)


def _prompt(text: str, default: str | None) -> str:
    return str(click.prompt(text, default, hide_input=True, show_default=False, err=True))


def read_text(file: str, what: str) -> str:
    """Returns a small text file with Unix line endings. Accepts UTF-8, and UTF-16 with a byte order
    mark as Windows writes it."""
    subject = f"the {what} {_origin(file)}"
    data = _read(file, subject)
    if len(data) > FILE_BYTES_MAX:
        raise InvalidError(f"{subject} is larger than 1 MiB", hint="check the name of the file")
    if data.startswith(_DER_SEQUENCE):
        raise InvalidError(
            f"{subject} is in DER format",
            hint="convert a certificate to PEM: `openssl x509 -inform DER -in FILE`",
        )
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = data.decode("utf-16" if is_wide else "utf-8-sig")
    except UnicodeDecodeError:
        raise InvalidError(f"{subject} is not UTF-8 text", hint="save it as UTF-8") from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _read(file: str, subject: str) -> bytes:
    try:
        if file == STDIN:
            return sys.stdin.buffer.read(FILE_BYTES_MAX + 1)
        with open(file, "rb") as opened:
            return opened.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        message = f"cannot read {subject}: {error.strerror}"
        if isinstance(error, PermissionError):
            raise DeniedError(message) from None
        kind = NotFoundError if isinstance(error, FileNotFoundError) else InvalidError
        raise kind(message, hint="check the name of the file") from None


def _origin(file: str) -> str:
    return "on standard input" if file == STDIN else f"in {file}"


def _only_line(text: str, subject: str) -> str:
    secret = text.strip()  # like restic's --password-file
    if not secret:
        raise InvalidError(f"{subject} is empty", hint="give it in a file, or on a terminal")
    if "\n" in secret:
        raise InvalidError(f"{subject} has several lines", hint="remove all other text")
    if any(unicodedata.category(each) in ("Cc", "Cs") for each in secret):
        raise InvalidError(
            f"{subject} contains control characters", hint="use printable UTF-8 text"
        )
    return secret
