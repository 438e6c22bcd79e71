"""Compares stored times with the clock, and formats times and durations for display."""

from datetime import UTC, datetime

_UNIT_S = {"d": 86400, "h": 3600, "min": 60, "s": 1}
# A unit, the count from which it is used, the next unit, and the count from which that is omitted.
_UNITS = (("d", 2, "h", 31), ("h", 1, "min", 48), ("min", 1, "s", 5))


def has_passed(duration_s: float, since_s: float, now_s: float) -> bool:
    """Returns whether the duration has passed since a stored wall-clock time. A time that is as far
    in the future counts too: a wrong clock then doubles a wait at most.

    >>> [has_passed(60, since_s, 1000) for since_s in (940, 990, 1010, 9000)]
    [True, False, False, True]
    """
    return abs(now_s - since_s) >= duration_s


def format_duration(duration_s: float) -> str:
    """Returns the duration in at most two units, rounded down.

    >>> [format_duration(s) for s in (45, 90, 695, 7080, 7230, 200_000)]
    ['45 s', '1 min 30 s', '11 min', '1 h 58 min', '2 h', '2 d 7 h']
    """
    for name, least, smaller, many in _UNITS:
        count, rest_s = divmod(int(duration_s), _UNIT_S[name])
        if count >= least:
            rest = rest_s // _UNIT_S[smaller] if count < many else 0
            return f"{count} {name} {rest} {smaller}" if rest else f"{count} {name}"
    return f"{int(duration_s)} s"


def format_interval(duration_s: float) -> str:
    """Formats a duration exactly, in the syntax that options accept.

    >>> [format_interval(s) for s in (90, 7200, 0.5, 1_234_567, 86_400_060)]
    ['90s', '2h', '0.5s', '1234567s', '1440001m']
    """
    units = {"d": 86400, "h": 3600, "m": 60}
    name, unit_s = next(((n, u) for n, u in units.items() if duration_s % u == 0), ("s", 1))
    return f"{duration_s / unit_s:.15g}{name}"


def shown_time(time_s: float) -> str:
    """Returns the point in time in UTC.

    >>> shown_time(0.0)
    '1970-01-01 00:00:00 UTC'
    """
    return datetime.fromtimestamp(time_s, UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
