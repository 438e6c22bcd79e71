"""Defines and interprets a disk's SMART readings: whether its errors increase, and warnings.

Only a failing health status causes data to be moved. Warnings are informational, because many disks
work for years with such values.
"""

from enum import StrEnum

import msgspec

from vastskyd.model.record import PointInTime, Record, SparseRecord


class SmartHealth(StrEnum):
    PASSED = "passed"
    FAILING = "failing"
    UNKNOWN = "unknown"


class SmartErrors(Record):
    """A disk's error counters; unsupported counters are 0."""

    reallocated: int = 0
    pending: int = 0
    media: int = 0


class SmartReading(Record):
    """A disk's SMART data. Values that the disk does not report are None."""

    health: SmartHealth
    reason: str = ""
    """Why the health is failing or unknown."""
    model: str = ""
    reallocated: int | None = None
    """Reallocated sectors."""
    pending: int | None = None
    """Sectors that are pending reallocation."""
    media_errors: int | None = None
    """Errors that could not be corrected."""
    wear_percent: int | None = None
    """How much of the disk's rated life is used up."""
    spare_percent: int | None = None
    """How much of its spare capacity is left."""
    spare_least_percent: int | None = None
    """The spare capacity threshold below which the disk warns."""
    temperature_c: int | None = None
    power_on_h: int | None = None
    notes: tuple[str, ...] = ()
    """Other human-readable warnings."""
    long_retries: bool = False
    """Whether this SATA hard disk may retry a read for over 7 s. It is read only at enrolment."""

    def errors(self) -> SmartErrors:
        return SmartErrors(
            reallocated=self.reallocated or 0,
            pending=self.pending or 0,
            media=self.media_errors or 0,
        )


class SmartHistory(SparseRecord):
    """A disk's SMART data as of its last change."""

    last: SmartReading
    read_s: PointInTime
    base: SmartErrors
    """The baseline with which later error counters are compared."""
    grown_s: PointInTime = 0.0
    """When an error counter last grew; 0 if never."""


class SmartLimits(msgspec.Struct, frozen=True):
    """The warning thresholds.

    Errors are counted since the disk was enrolled, or since the last period of `forget_s` without
    new errors. A limit of 0 disables the warning.
    """

    reallocated: int = 1
    pending: int = 1
    media_errors: int = 1
    wear_percent: int = 90
    temperature_c: int = 65
    forget_s: float = 30 * 86_400.0


class WarningKind(StrEnum):
    REALLOCATED = "reallocated"
    PENDING = "pending"
    MEDIA = "media-errors"
    WEAR = "wear"
    SPARE = "spare"
    TEMPERATURE = "temperature"
    NOTE = "note"  # text from the disk


class SmartWarning(msgspec.Struct, frozen=True):
    """A warning about a disk. `measure` is higher when the problem is worse."""

    kind: WarningKind
    message: str
    measure: int = 0


# An increase of these counters causes another event.
_COUNTED = (WarningKind.REALLOCATED, WarningKind.PENDING, WarningKind.MEDIA)


def is_blank(reading: SmartReading) -> bool:
    """Returns whether the reading has no values: the disk has no SMART, or did not answer."""
    measured = (
        reading.reallocated,
        reading.pending,
        reading.media_errors,
        reading.wear_percent,
        reading.spare_percent,
        reading.temperature_c,
        reading.power_on_h,
    )
    unknown = reading.health is SmartHealth.UNKNOWN
    return unknown and all(value is None for value in measured)


def follow(
    before: SmartHistory | None, reading: SmartReading, limits: SmartLimits, now_s: float
) -> SmartHistory:
    """Returns the history updated with this reading. A blank reading never replaces real values."""
    now = reading.errors()
    if before is None or (is_blank(before.last) and before.last != reading):
        return SmartHistory(last=reading, read_s=now_s, base=now)
    if is_blank(reading):
        return before
    grown_s = now_s if _grew(before.last.errors(), now) else before.grown_s
    base = _least(before.base, now)
    if base != now and now_s - grown_s >= limits.forget_s:
        base = now
    after = SmartHistory(last=reading, read_s=before.read_s, base=base, grown_s=grown_s)
    return after if after == before else msgspec.structs.replace(after, read_s=now_s)


def _grew(before: SmartErrors, now: SmartErrors) -> bool:
    return (
        now.reallocated > before.reallocated
        or now.pending > before.pending
        or now.media > before.media
    )


def _least(first: SmartErrors, second: SmartErrors) -> SmartErrors:
    return SmartErrors(
        reallocated=min(first.reallocated, second.reallocated),
        pending=min(first.pending, second.pending),
        media=min(first.media, second.media),
    )


def warnings(history: SmartHistory, limits: SmartLimits) -> tuple[SmartWarning, ...]:
    """Returns the warnings for the disk, in a fixed order."""
    reading, now, base = history.last, history.last.errors(), history.base
    counted = (
        (WarningKind.REALLOCATED, "reallocated sectors", base.reallocated, now.reallocated,
         limits.reallocated),
        (WarningKind.PENDING, "pending sectors", base.pending, now.pending, limits.pending),
        (WarningKind.MEDIA, "media errors", base.media, now.media, limits.media_errors),
    )  # fmt: skip
    found = [
        SmartWarning(kind, f"its {what} grew from {first} to {last}", last)
        for kind, what, first, last, limit in counted
        if limit and last - first >= limit
    ]
    if reading.wear_percent is not None and reading.wear_percent >= limits.wear_percent:
        message = f"{reading.wear_percent} % of its rated life is used"
        found.append(SmartWarning(WarningKind.WEAR, message, reading.wear_percent))
    spare, least = reading.spare_percent, reading.spare_least_percent
    if spare is not None and least is not None and spare < least:
        message = f"{spare} % of its spare capacity is left"
        found.append(SmartWarning(WarningKind.SPARE, message))
    degrees = reading.temperature_c
    if degrees is not None and degrees >= limits.temperature_c:
        message = f"its temperature is {degrees} °C"
        found.append(SmartWarning(WarningKind.TEMPERATURE, message, degrees))
    found += [SmartWarning(WarningKind.NOTE, note) for note in reading.notes]
    return tuple(found)


def news(
    before: tuple[SmartWarning, ...], after: tuple[SmartWarning, ...]
) -> tuple[SmartWarning, ...]:
    """Returns the warnings that are worth an event: new ones, and counts that have risen."""
    known = {warning.kind: warning.measure for warning in before}
    notes = {warning.message for warning in before if warning.kind is WarningKind.NOTE}
    return tuple(
        warning
        for warning in after
        if warning.kind not in known
        or (warning.kind in _COUNTED and warning.measure > known[warning.kind])
        or (warning.kind is WarningKind.NOTE and warning.message not in notes)
    )
