"""Defines and validates the location and credentials of a backup target."""

import re
from typing import Final

import msgspec

from vastskyd.model.errors import InvalidError
from vastskyd.model.record import Record

URL_LENGTH_MAX: Final = 1024
SECRET_LENGTH_MAX: Final = 1024
FILE_LENGTH_MAX: Final = 65536

# Hosts and users become arguments of ssh, so neither may begin with a hyphen.
_NAME = r"[A-Za-z0-9][A-Za-z0-9._-]*"
_HOST = rf"(?:{_NAME}|\[[0-9A-Fa-f:.]+\])(?::(?P<port>[0-9]{{1,5}}))?"
_USER = r"[A-Za-z0-9_][A-Za-z0-9._-]*"
_PATH = r"[A-Za-z0-9._+=/-]"
_FORMS: Final = {
    "folder": ("/.+", "/FOLDER"),
    "s3": (rf"s3:(?:https?://)?{_HOST}/{_NAME}(?:/{_PATH}*)?", "s3:https://HOST/BUCKET[/PATH]"),
    "sftp": (
        rf"sftp:(?:{_USER}@{_NAME}:{_PATH}+|//{_USER}@{_HOST}/{_PATH}+)",
        "sftp:USER@HOST:/PATH or sftp://USER@HOST:PORT//PATH",
    ),
    "rest": (rf"rest:https?://{_HOST}(?:/{_PATH}*)?", "rest:https://HOST[/PATH]"),
}
_REQUIRED: Final = {
    # Without keys, restic would use the credentials of the machine's cloud metadata service.
    "s3": ("s3_access_key", "s3_secret_key"),
    "sftp": ("ssh_key", "ssh_known_hosts"),
}
# For each member: its name in messages, and the kinds of target that use it.
_MEMBERS: Final = {
    "s3_access_key": ("S3 access key", ("s3",)),
    "s3_secret_key": ("S3 secret key", ("s3",)),
    "s3_region": ("S3 region", ("s3",)),
    "rest_user": ("REST user", ("rest",)),
    "rest_password": ("REST password", ("rest",)),
    "ssh_key": ("SSH private key", ("sftp",)),
    "ssh_known_hosts": ("SSH known hosts file", ("sftp",)),
    "ca_certificate": ("CA certificate", ("s3", "rest")),
}
# For each file: a pattern that its normalized text contains, and what the user has to provide.
_FILES: Final = {
    "ssh_key": (r"PRIVATE KEY-----", "the private key in OpenSSH or PEM format, not the .pub file"),
    "ssh_known_hosts": (r"\S\s\S", "the output of `ssh-keyscan HOST`"),
    "ca_certificate": (
        r"-----BEGIN CERTIFICATE-----\n[A-Za-z0-9+/=\n]+-----END CERTIFICATE-----\n",
        "the CA's certificate in PEM format",
    ),
}
# The start of an OpenSSH key file in Base64, up to its cipher (PROTOCOL.key): any cipher, and none.
_OPENSSH_KEY: Final = "\nb3BlbnNzaC1rZXktdjEA"
_PLAIN_OPENSSH_KEY: Final = f"{_OPENSSH_KEY}AAAABG5vbmU"


class BackupCredentials(Record):
    """What a backup target's server and its client need to authenticate each other."""

    s3_access_key: str = ""
    """The access key id for S3."""
    s3_secret_key: str = ""
    """The secret access key for S3."""
    s3_region: str = ""
    """The region of the S3 bucket."""
    rest_user: str = ""
    """The user name for a REST server."""
    rest_password: str = ""
    """The password for a REST server."""
    ssh_key: str = ""
    """The contents of a private key file for SFTP, without a passphrase."""
    ssh_known_hosts: str = ""
    """The SFTP server's public keys, in the format of known_hosts."""
    ca_certificate: str = ""
    """The CA of an HTTPS server, in PEM format. It replaces the system's CAs."""

    def __repr__(self) -> str:
        return "BackupCredentials(...)"

    def access(self, url: str, password: str) -> "BackupAccess":
        """Returns the access with normalized files: ssh rejects CRLF and stray white space."""
        members = msgspec.structs.asdict(self)
        for member in _FILES:
            lines = map(str.strip, members[member].removeprefix("\ufeff").splitlines())
            members[member] = "".join(f"{line}\n" for line in lines if line) or members[member]
        # A bundle may also have comments, or the server's private key.
        if found := re.findall(_FILES["ca_certificate"][0], members["ca_certificate"]):
            members["ca_certificate"] = "".join(found)
        return BackupAccess(url=url, password=password, **members)


class BackupAccess(BackupCredentials, kw_only=True):
    """Everything that is needed to open a backup target. Only `url` may be shown."""

    url: str
    password: str
    """Encrypts the backups."""

    def __repr__(self) -> str:
        return f"BackupAccess(url={self.url!r}, ...)"


def target_kind(url: str) -> str:
    """Validates a target's URL and returns folder, s3, sftp or rest. Errors do not quote the URL,
    which may contain a password.

    >>> target_kind("sftp:backup@nas:/srv/vastsky")
    'sftp'
    """
    kind = "folder" if url.startswith("/") else url.partition(":")[0]
    if kind not in _FORMS:
        raise InvalidError(
            "a backup target is an absolute path, or a URL that begins with s3:, sftp: or rest:",
            hint="for example /mnt/nas/vastsky or s3:https://s3.example.org/backups",
        )
    pattern, form = _FORMS[kind]
    if url.startswith(("s3://", "rest://")):
        raise InvalidError(
            f"the backup target lacks the server's endpoint: it has the form {form}",
            hint=f"for example {kind}:https://{kind}.example.org/backups",
        )
    found = len(url) <= URL_LENGTH_MAX and url.isprintable() and re.fullmatch(pattern, url)
    if (
        not found
        or ".." in url.split("/")
        or not 0 < int(found.groupdict().get("port") or 1) < 65536
    ):
        rules = "" if kind == "folder" else ", passwords or characters other than A-Z a-z 0-9 ._+=-"
        raise InvalidError(
            f"the backup target does not have the form {form}",
            hint=f"use at most {URL_LENGTH_MAX} printable characters, without '..'{rules}",
        )
    return kind


def check_access(access: BackupAccess) -> None:
    """Raises InvalidError unless the URL is valid and the credentials suit it."""
    kind = target_kind(access.url)
    if not access.password:
        raise InvalidError("a backup target needs a password, which encrypts its backups")
    _check_line("password", access.password)
    for member, (title, kinds) in _MEMBERS.items():
        text: str = getattr(access, member)
        if not text:
            if member in _REQUIRED.get(kind, ()):
                raise InvalidError(f"an {kind} target needs an {title}")
        elif kind not in kinds:
            raise InvalidError(f"{kind} targets do not use the {title}", hint="omit it")
        elif member not in _FILES:
            _check_line(title, text)
        else:
            _check_file(title, text, *_FILES[member])
    key = access.ssh_key
    if re.search("ENCRYPTED( PRIVATE|$)", key, re.MULTILINE) or (
        _OPENSSH_KEY in key and _PLAIN_OPENSSH_KEY not in key
    ):
        raise InvalidError(
            "the SSH private key has a passphrase",
            hint="create a key for backups without one: `ssh-keygen -t ed25519 -N '' -f FILE`",
        )


def _check_file(title: str, text: str, pattern: str, expected: str) -> None:
    if len(text) > FILE_LENGTH_MAX:
        raise InvalidError(
            f"the {title} is larger than {FILE_LENGTH_MAX // 1024} KiB",
            hint="keep only the entries for this server",
        )
    if not "".join(text.split()).isprintable() or not re.search(pattern, text):
        raise InvalidError(f"the {title} is not valid", hint=f"provide {expected}")


def _check_line(title: str, text: str) -> None:
    # restic strips white space from a password file, but not from a typed password.
    if len(text) > SECRET_LENGTH_MAX or not text.isprintable() or text != text.strip():
        raise InvalidError(
            f"the {title} is not valid",
            hint=f"use one line of at most {SECRET_LENGTH_MAX} printable characters, without"
            " leading or trailing spaces",
        )
