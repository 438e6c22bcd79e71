"""Validates the names, keys and options of object stores. They end up in configuration files."""

import re
from collections.abc import Callable
from typing import Final
from urllib.parse import parse_qs, unquote, urlsplit

from vastskyd.model.cluster.objects.stores import WEIGHT_MAX
from vastskyd.model.errors import InvalidError

KEYS_MAX: Final = 100
LIST_MAX: Final = 32
_SSL_MODES = ("disable", "allow", "prefer", "require", "verify-ca", "verify-full")
_URL_MAX: Final = 1024
# Leaves space for -set-65535 in a volume's name.
_STORE: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,53}")
_KEY_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._@-]{0,63}")
_KEY_ID: Final = re.compile(r"[A-Za-z0-9._-]{1,128}")
_SECRET: Final = re.compile(r"[!-~]{16,128}")
_BUCKET: Final = re.compile(r"(?!.*\.\.)(?![0-9.]+\Z)[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")
_LABEL: Final = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
_DNS_NAME: Final = re.compile(rf"(?=.{{1,253}}\Z)(?![0-9.]+\Z){_LABEL}(\.{_LABEL})*")
_CHARACTERS: Final = "letters (a to z), digits, dots, underscores and hyphens"


def _matching(pattern: re.Pattern[str], text: str, what: str, hint: str) -> str:
    if not pattern.fullmatch(text):
        raise InvalidError(f"{text[:80]!r} is not {what}", hint=hint)
    return text


def store_name(text: str) -> str:
    hint = f"use 1 to 54 {_CHARACTERS}; begin with a letter or a digit"
    return _matching(_STORE, text, "a name for an object store", hint)


def key_name(text: str) -> str:
    return _matching(_KEY_NAME, text, "a name for a key", f"use 1 to 64 {_CHARACTERS}")


def key_id(text: str) -> str:
    return _matching(_KEY_ID, text, "an access key id", f"use 1 to 128 {_CHARACTERS}")


def key_secret(text: str) -> str:
    if not _SECRET.fullmatch(text):
        raise InvalidError(
            "a secret needs 16 to 128 printable ASCII characters, without spaces",
            hint="generate one with `openssl rand -hex 20`",
        )
    return text


def bucket_name(text: str) -> str:
    hint = "use 3 to 63 lower-case letters, digits, dots and hyphens"
    return _matching(_BUCKET, text, "a bucket name", hint)


def dns_name(text: str) -> str:
    hint = "write for example s3.example.com; its subdomains are included"
    return _matching(_DNS_NAME, text.lower() if text.isascii() else text, "a DNS name", hint)


def checked_list(texts: tuple[str, ...], check: Callable[[str], str], what: str) -> tuple[str, ...]:
    """Returns the checked values without duplicates."""
    if len(texts) > LIST_MAX:
        raise InvalidError(f"at most {LIST_MAX} {what} can be given")
    return tuple(dict.fromkeys(map(check, texts)))


def set_weight(weight: int) -> int:
    if not 0 <= weight <= WEIGHT_MAX:
        raise InvalidError(f"a set cannot have weight {weight}", hint=f"use 0 to {WEIGHT_MAX}")
    return weight


def index_url(text: str) -> str:
    """Validates the URL. Errors do not repeat it, because it can contain a password."""
    try:
        parts = urlsplit(text)
        is_valid = parts.scheme in ("postgresql", "postgres") and bool(parts.hostname)
        ports = re.findall(r":([^],:]*)(?:,|\Z)", parts.netloc.rpartition("@")[2])
        is_valid &= all(port.isdigit() and 0 < int(port) < 2**16 for port in ports)
    except ValueError:
        is_valid = False
    is_plain = text.isascii() and text.isprintable() and " " not in text
    # An @ after the host means that a password has an unencoded / ? or #.
    if (
        not (is_valid and is_plain)
        or len(text) > _URL_MAX
        or text.count("@") > ("@" in parts.netloc)
    ):
        raise InvalidError(
            "the index URL is not valid",
            hint="write postgresql://USER:PASSWORD@HOST/DATABASE, and percent-encode special"
            " characters",
        )
    return text


def check_ssl_mode(url: str) -> None:
    """Without the parameter, asyncpg neither requires TLS nor verifies the server."""
    modes = parse_qs(urlsplit(url).query).get("sslmode", [""])
    if modes[-1] not in _SSL_MODES:
        raise InvalidError(
            "the index URL needs a valid sslmode, which says how its server is verified",
            hint="add the parameters sslmode=verify-full&sslrootcert=FILE, with a CA file below"
            " /etc on every head, readable by all users; or sslmode=prefer, if you trust the"
            " network",
        )


def database_of(url: str) -> tuple[str, str]:
    """Returns the server and the database, which is named after the user by default.

    >>> {database_of(each) for each in ("postgres://u@DB:5432/o", "postgresql://o:secret@db")}
    {('db', 'o')}
    """
    parts = urlsplit(url)
    server = parts.netloc.rpartition("@")[2].lower().removesuffix(":5432")
    return server, unquote(parts.path.removeprefix("/") or parts.username or "")


def shown_url(url: str) -> str:
    """Returns the URL without its password and its parameters, which can also contain one.

    >>> shown_url("postgresql://u:secret@db:5433/objects?password=secret")
    'postgresql://u@db:5433/objects'
    """
    parts = urlsplit(url)
    user = f"{parts.username}@" if parts.username else ""
    return url and f"{parts.scheme}://{user}{parts.netloc.rpartition('@')[2]}{parts.path}"
