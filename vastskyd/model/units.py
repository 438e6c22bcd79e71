"""Parses and formats sizes and durations, and aligns offsets to the grid of extents."""

import math
import re

from vastskyd.model.errors import InvalidError

KIB = 1024
MIB = 1024 * KIB
GIB = 1024 * MIB
TIB = 1024 * GIB

SECTOR_BYTES = 512

# Extents begin and end on this grid, so that no erase block or RAID stripe below is shared.
GRAIN_BYTES = MIB

# Space before md's data, for its superblock, its bitmap and a later reshape.
MD_DATA_OFFSET_BYTES = 4 * MIB

# A single M is refused, because it means months in systemd.time(7).
_SPAN = r"(\d+(?:\.\d+)?)\s*((?i:(?:second|sec|minute|min|hour|hr|day|week)s?|[shdw])|m)\s*"
_SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400, "w": 7 * 86400}
_PERIODS = {"hourly": "1h", "daily": "1d", "weekly": "1w"}

_UNITS = ("B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB")
# Z and Y are accepted here so that they are refused as too large, not as unknown units.
_SIZE = re.compile(
    r"(?P<whole>\d*)(?:\.(?P<fraction>\d*))?\s*(?:(?P<unit>[KMGTPEZY])(?:i?B?)|i?B|bytes?)?",
    re.IGNORECASE,
)
_GROUPED = re.compile(r"(?<![\d.,])[1-9]\d{0,2}(?:[.,'_\s]\d{3})+(?!\d)")
_POWERS = {letter: power for power, letter in enumerate("KMGTPEZY", start=1)}
_SIZE_END_BYTES = 1 << 63
# More digits cannot change the number of bytes.
_FRACTION_DIGITS_MAX = 80
_QUOTED_MAX = 40
UNGROUPED_HINT = "write thousands without a separator (1500), and a fraction as 1.5 or 1.1250"


def may_be_grouped(text: str) -> bool:
    """Returns whether a number has a thousands separator in some locale.

    >>> [may_be_grouped(each) for each in ("1.500G", "2,000 GB", "1.5G", "0.125T", "1.1250T")]
    [True, True, False, False, False]
    """
    return _GROUPED.search(text) is not None


def parse_duration_s(text: str) -> float:
    """Parses a duration into seconds.

    >>> parse_duration_s("90s"), parse_duration_s("1.5 h")
    (90.0, 5400.0)
    """
    spans = re.sub(r"^[\d.]+$", r"\g<0>s", _PERIODS.get(text.strip().lower(), text.strip()))
    if not (spans.isascii() and re.fullmatch(f"(?:{_SPAN})+", spans)):
        is_long = re.search(r"(?i)month|year|annual|\d\s*(y|mo)", text[:_QUOTED_MAX])
        hint = "write 30d for a month, or 365d for a year" if is_long else "write 30m, 1h or 2d"
        raise InvalidError(f"{_quoted(text)!r} is not a duration", hint=hint)
    duration_s = sum(float(n) * _SECONDS[unit[0].lower()] for n, unit in re.findall(_SPAN, spans))
    if math.isinf(duration_s):
        raise InvalidError(f"{_quoted(text)} is too long", hint="write 30m, 1h or 2d")
    return duration_s


def parse_size(text: str) -> int:
    """Returns the bytes of "512M", "10Gi", "10 GB" or "1.5 TiB". All units are powers of 1024,
    however they are written. Fractions of a byte are cut off.

    >>> parse_size("10G") == parse_size("10 GiB") == 10 * GIB
    True
    """
    match = _SIZE.fullmatch(text.strip())
    if match is None or not (match["whole"] or match["fraction"]):
        example = "write for example 512M, 10G or 1.5T"
        hint = "use a decimal point, not a comma: 1.5T" if "," in text else example
        hint = UNGROUPED_HINT if may_be_grouped(text) else hint
        raise InvalidError(f"{_quoted(text)!r} is not a size", hint=hint)
    unit_bytes: int = 1024 ** _POWERS.get((match["unit"] or "").upper(), 0)
    # Python refuses to convert thousands of digits; more than 19 are too large anyway.
    whole = match["whole"].lstrip("0") or "0"
    size_bytes = _SIZE_END_BYTES if len(whole) > len(str(_SIZE_END_BYTES)) else int(whole)
    size_bytes *= unit_bytes
    fraction = (match["fraction"] or "")[:_FRACTION_DIGITS_MAX]
    scale: int = 10 ** len(fraction)
    size_bytes += int(fraction or "0") * unit_bytes // scale
    if size_bytes >= _SIZE_END_BYTES:
        raise InvalidError(
            f"{_quoted(text)} is too large; the maximum is 8191P",
            hint="write for example 512M, 10G or 1.5T",
        )
    return size_bytes


def _quoted(text: str) -> str:
    text = text.strip()
    return text if len(text) <= _QUOTED_MAX else f"{text[:_QUOTED_MAX]}..."


def format_size(size_bytes: int, decimals: int = 1) -> str:
    """Returns a size such as "10.0 GiB". It is rounded down, so that it never promises too much.
    `parse_size` reads it.

    >>> format_size(10 * GIB), format_size(TIB - MIB)
    ('10.0 GiB', '1023.9 GiB')
    """
    power = min(max(size_bytes.bit_length() - 1, 0) // 10, len(_UNITS) - 1)
    return _in_unit(size_bytes, power if size_bytes > 0 else 0, decimals)


def format_above(size_bytes: int, less_bytes: int) -> str:
    """Returns the size in a unit that shows that it is larger than `less_bytes`.

    >>> format_above(10 * GIB + 20 * MIB, 10 * GIB)
    '10260.0 MiB'
    """
    power = min(max(size_bytes.bit_length() - 1, 0) // 10, len(_UNITS) - 1)
    while power and (size_bytes * 10 >> 10 * power << 10 * power) <= less_bytes * 10:
        power -= 1
    return _in_unit(size_bytes, power, 1)


def format_unrounded(size_bytes: int) -> str:
    """Returns the size in the largest unit that needs no rounding.

    >>> format_unrounded(GIB + 100 * MIB), format_unrounded(GIB + 512 * MIB)
    ('1124.0 MiB', '1.5 GiB')
    """
    return format_above(size_bytes, size_bytes - 1)


def _in_unit(size_bytes: int, power: int, decimals: int) -> str:
    if power == 0:
        return f"{size_bytes} B"
    whole, rest = divmod(size_bytes * 10**decimals >> 10 * power, 10**decimals)
    return f"{whole}.{rest:0{decimals}} {_UNITS[power]}"


def exact_size(size_bytes: int) -> str:
    """Returns the size as it is typed in a command, without rounding.

    >>> exact_size(10 * GIB), exact_size(10 * GIB + 20 * MIB)
    ('10G', '10260M')
    """
    power = 0
    while power < _POWERS["E"] and size_bytes and size_bytes % 1024 == 0:
        size_bytes //= 1024
        power += 1
    return f"{size_bytes}{_UNITS[power][0] if power else ''}"


def align_up(value_bytes: int, grain_bytes: int = GRAIN_BYTES) -> int:
    return -(-value_bytes // grain_bytes) * grain_bytes


def align_down(value_bytes: int, grain_bytes: int = GRAIN_BYTES) -> int:
    return value_bytes // grain_bytes * grain_bytes
