"""Reads the host's configuration: /etc/vastsky/vastskyd.toml and its drop-ins.

The files `vastskyd.toml.d/*.toml` are merged over the main file, in the order of their names. If
any file has a mistake, none of them is used.
"""

import errno
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec

from vastskyd.config.check import Mistake, Place, Setting, check_text, impossible_names
from vastskyd.config.settings import Config, config_of, conflicts
from vastskyd.config.toml_format import written
from vastskyd.model.errors import InvalidError
from vastskyd.model.saved_text import decode

_SIZE_MAX_BYTES = 128 * 1024  # ten times all settings with their comments


class Reading(msgspec.Struct, frozen=True):
    """The settings in the configuration's `files`, and the place where each of them was set. If
    there are `mistakes`, `config` must not be used. `warnings` concern values without effect."""

    files: tuple[Path, ...]
    config: Config
    origins: dict[str, Place]
    mistakes: tuple[Mistake, ...]
    warnings: tuple[str, ...]


def load(
    path: Path, *, needed: bool = False, warn: Callable[[str], object] = lambda _: None
) -> Config:
    """Returns the configuration in `path` and its drop-ins. A missing file is a mistake only if it
    is `needed`. Raises InvalidError with a line for each mistake."""
    reading = read(path, needed=needed)
    if reading.mistakes:
        raise InvalidError("\n".join(map(str, reading.mistakes)))
    for warning in reading.warnings:
        warn(warning)
    return reading.config


def read(path: Path, *, needed: bool = False) -> Reading:
    """Reads the same files as `load`, but returns the mistakes instead of raising an error."""
    drop_ins = path.with_name(f"{path.name}.d")
    texts = {path: _text(path, needed=needed)}
    try:
        for file in sorted(drop_ins.iterdir()):
            if file.match("[!.]*.toml"):  # editors create hidden files
                texts[file] = _text(file)
    except FileNotFoundError:
        pass
    except OSError as error:
        texts[drop_ins] = _unreadable(drop_ins, error)
    found: list[Setting | Mistake] = []
    for file, text in texts.items():
        if text is not None:
            found += [text] if isinstance(text, Mistake) else check_text(file, text)
    settings = {each.key: each for each in found if isinstance(each, Setting)}
    mistakes = [each for each in found if isinstance(each, Mistake)]
    config = config_of({key: each.value for key, each in settings.items()})
    origins = {key: each.place for key, each in settings.items()}
    return Reading(
        files=tuple(file for file, text in texts.items() if isinstance(text, str)),
        config=config,
        origins=origins,
        mistakes=(*mistakes, *_conflicts(config, origins, {each.key for each in mistakes})),
        warnings=(
            *(line for each in settings.values() for line in impossible_names(each)),
            *_missing_clients(config, origins),
        ),
    )


def _missing_clients(config: Config, origins: dict[str, Place]) -> Iterator[str]:
    """A mistake would keep vastskyd from starting, and so from serving its disks."""
    if config.xmlrpc.listen and not config.xmlrpc.allow:
        yield (
            f"{origins['xmlrpc.listen']}: XML-RPC refuses all calls without xmlrpc.allow; list the"
            ' networks whose users may delete volumes, as in allow = ["192.0.2.0/24"]'
        )


def _text(file: Path, *, needed: bool = True) -> str | Mistake | None:
    """Returns the text of a file, or a mistake if it cannot be read. Returns None for a missing
    file that is not `needed`."""
    try:
        content = _content(file)
        text = decode(content)
    except UnicodeDecodeError as error:
        place = Place(file, content.count(b"\n", 0, error.start) + 1)
        wrong = f"byte {content[error.start]:#04x} is not UTF-8"
        return Mistake(place, "", wrong, "save the file as UTF-8")
    except OSError as error:
        # A symbolic link to a missing file is a mistake.
        if not needed and isinstance(error, FileNotFoundError) and not file.is_symlink():
            return None
        return _unreadable(file, error)
    if "\0" in text:
        return Mistake(
            Place(file, 0), "", "contains NUL bytes, like UTF-16", "save the file as UTF-8"
        )
    return text


def _content(file: Path) -> bytes:
    if file.exists() and not file.is_file():
        # Reading a pipe could block, and a device may have no end.
        raise OSError(errno.EINVAL, "not a regular file")
    with file.open("rb") as opened:
        content = opened.read(_SIZE_MAX_BYTES + 1)
    if len(content) > _SIZE_MAX_BYTES:
        raise OSError(errno.EFBIG, f"larger than {_SIZE_MAX_BYTES // 1024} KiB")
    return content


def _unreadable(file: Path, error: OSError) -> Mistake:
    denied = isinstance(error, PermissionError)
    correction = "read it as root" if denied else "replace it with a readable file, or remove it"
    return Mistake(Place(file, 0), "", f"cannot be read: {error.strerror}", correction)


def _conflicts(
    config: Config, origins: dict[str, Place], wrong_keys: set[str]
) -> Iterator[Mistake]:
    """Yields a mistake for each pair of settings whose values conflict. Ignores pairs with one of
    the `wrong_keys`, whose values are unknown."""
    for keys, correction in conflicts(config):
        if "" in wrong_keys or not wrong_keys.isdisjoint(keys):
            continue
        first, second = sorted(keys, key=lambda key: key not in origins)  # a default comes second
        wrong = (
            f"{first} = {written(config.value_of(first))} conflicts with"
            f" {second} = {written(config.value_of(second))} ({origins.get(second, 'default')})"
        )
        yield Mistake(origins[first], first, wrong, correction)
