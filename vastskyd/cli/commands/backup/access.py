"""Defines the options that give access to a backup target, and reads their secrets."""

import sys
from collections.abc import Callable
from functools import wraps

import click
import msgspec

from vastskyd.cli.options import option
from vastskyd.cli.secrets import STDIN, file_option, read_text, secret_from
from vastskyd.model.backup_access import BackupCredentials, check_access, target_kind
from vastskyd.model.errors import InvalidError


class AccessOptions(msgspec.Struct, frozen=True):
    password_file: str | None
    s3_access_key: str | None
    s3_secret_key_file: str | None
    s3_region: str | None
    rest_user: str | None
    rest_password_file: str | None
    ssh_key_file: str | None
    ssh_known_hosts_file: str | None
    ca_file: str | None

    def check(self) -> None:
        """Raises a usage error before anything is read or prompted for."""
        if self.s3_secret_key_file and not self.s3_access_key:
            raise click.UsageError("--s3-secret-key-file needs --s3-access-key")
        if self.rest_password_file and not self.rest_user:
            raise click.UsageError("--rest-password-file needs --rest-user")
        if sys.stdin.isatty():
            return
        if self.s3_access_key and not self.s3_secret_key_file:
            raise click.UsageError("without a terminal, --s3-access-key needs --s3-secret-key-file")
        if self.rest_user and not self.rest_password_file:
            raise click.UsageError("without a terminal, --rest-user needs --rest-password-file")
        if msgspec.structs.astuple(self).count(STDIN) > 1:
            raise click.UsageError("only one option can read standard input")

    def credentials(self, url: str) -> BackupCredentials:
        """Reads the credentials, and validates them and the URL."""
        kind = target_kind(url)
        if kind == "s3" and not self.s3_access_key:
            raise click.UsageError("an S3 target needs --s3-access-key")
        if kind == "sftp" and not (self.ssh_key_file and self.ssh_known_hosts_file):
            raise click.UsageError("an SFTP target needs --ssh-key-file and --ssh-known-hosts-file")
        credentials = BackupCredentials(
            ssh_key=_text(self.ssh_key_file, "SSH key"),
            ssh_known_hosts=_text(self.ssh_known_hosts_file, "list of known hosts"),
            ca_certificate=_text(self.ca_file, "CA certificate"),
            s3_region=self.s3_region or "",
            s3_access_key=self.s3_access_key or "",
            s3_secret_key=_secret(self.s3_access_key, self.s3_secret_key_file, "S3 secret key"),
            rest_user=self.rest_user or "",
            rest_password=_secret(self.rest_user, self.rest_password_file, "REST password"),
        )
        check_access(credentials.access(url, "-"))  # before the password is prompted for
        return credentials


def _text(file: str | None, what: str) -> str:
    text = read_text(file, what) if file else ""
    if file and not text.strip():
        raise InvalidError(f"the {what} in {file} is empty", hint="check the name of the file")
    return text


def _secret(user: str | None, file: str | None, what: str) -> str:
    return secret_from(file, what) if user else ""


def access_options(command: Callable[..., None]) -> Callable[..., None]:
    """Adds the options for a target's password and credentials, which the command receives as
    `access`."""

    @file_option(
        "--password-file",
        "Read the backup password from FILE, or from standard input if FILE is -.",
    )
    @option("--s3-access-key", metavar="ID", help="The access key id for S3.")
    @file_option("--s3-secret-key-file", "Read the S3 secret key from FILE instead of prompting.")
    @option("--s3-region", metavar="REGION", help="The region of the S3 bucket.")
    @option("--rest-user", metavar="NAME", help="The user name for a REST server.")
    @file_option(
        "--rest-password-file", "Read that user's password from FILE instead of prompting."
    )
    @file_option("--ssh-key-file", "The private key for SFTP, without a passphrase.")
    @file_option("--ssh-known-hosts-file", "The SFTP server's public keys, as from ssh-keyscan(1).")
    @file_option("--ca-file", "The CA certificate of an HTTPS server, in PEM format.")
    @wraps(command)  # fmt: skip
    def with_options(*args: object, **values: str | None) -> None:
        access = AccessOptions(*(values.pop(name) for name in AccessOptions.__struct_fields__))
        access.check()
        command(*args, access=access, **values)

    return with_options
