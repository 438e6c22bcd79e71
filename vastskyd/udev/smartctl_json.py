"""Converts smartctl's JSON for NVMe, SATA and SAS disks into a SmartReading.

The members of the output depend on the disk, its bridge and smartctl's version. Each is used if it
is present and plausible; none is required.
"""

import re
from typing import Any

import msgspec

from vastskyd.model.cluster.smart import SmartHealth, SmartReading
from vastskyd.model.errors import DECODE_ERRORS

# Bits of smartctl's exit status, see smartctl(8). The others summarise logs and attributes, which
# the output has in detail.
_NOT_READ = 0x01 | 0x02
_NOT_OPENED = 0x02
_REFUSED = 0x04
_FAILING = 0x08

# Limits for damaged output. All JSON readers handle integers up to 2**53.
_COUNT_MAX = 2**53
_TEXT_MAX = 200
_NOTES_MAX = 8
_ATTRIBUTES_MAX = 256

# Bits of NVMe's critical warning, their meaning, and whether the disk is failing. A disk that is
# too warm recovers when it cools down.
_NVME_BITS = (
    (0x01, "its spare capacity is below the threshold", True),
    (0x02, "its temperature is out of range", False),
    (0x04, "its reliability is degraded", True),
    (0x08, "it has become read-only", True),
    (0x10, "its power-loss protection has failed", True),
    (0x20, "its persistent memory is read-only", False),
)
_NVME_DEGRADED = 0x04

# Mirrored SSDs reach their rated endurance together, and usually work long beyond it.
_WORN = "it fails its health check only because its rated endurance is used up"
_SCSI_ENDURANCE_MET = (0x5D, 0x73)

# The SCSI additional sense code of warnings (SPC), such as too high a temperature or an expected
# power loss. smartctl reports it as failing health, as it does 0x5D, an impending failure.
_SCSI_WARNING = 0x0B

# ATA attributes that count defects. Some vendors use their IDs for other counters, such as
# Host_Reads_GiB, so the name from smartctl's drivedb.h must agree.
_DEFECTS = re.compile(r"realloc|retired|retried|bad|pending|unc|_ue_|fail|^$", re.IGNORECASE)
_REALLOCATED = 5
_UNCORRECTABLE = (187, 198)
_PENDING = 197
# Names that smartctl gives to vendors' own attributes for wear. Their normalised values count down
# from 100.
_LIFE_LEFT = (
    "Media_Wearout_Indicator",
    "Percent_Life_Remaining",
    "Percent_Lifetime_Remain",
    "Remaining_Lifetime_Perc",
    "SSD_Life_Left",
    "Wear_Leveling_Count",
)
# Phison and Silicon Motion controllers leave these at 100, and count the raw value down. SandForce
# controllers leave the raw value at 0 or 1.
_RAW_LIFE_LEFT = ("Remaining_Lifetime_Perc", "SSD_Life_Left")

# Kinds and results of self-tests, as numbered by the standards. Tests with other results are
# running or were aborted.
_EXTENDED = 2
_NVME_FAILED = range(5, 8)
_SCSI_EXTENDED = (2, 6)
_SCSI_FAILED = range(3, 8)
_SCSI_SELF_TESTS = 20

# A head drops a leg whose disk takes longer to fail a read.
_RETRIES_MAX_DECISECONDS = 70


def parse(output: str, status: int, *, with_erc: bool = False) -> SmartReading | None:
    """Converts the output and the exit status of smartctl, called as in smartctl.py. Returns None
    if the disk is in standby. Never raises an exception: for output that cannot be understood, the
    health is unknown and `reason` says why."""
    try:
        found = msgspec.json.decode(output)
    except DECODE_ERRORS:
        found = None
    if not isinstance(found, dict):
        return _unknown("the output of smartctl is not JSON")
    messages = _messages(found)
    if status & _NOT_READ and any("mode, exit(" in message for message in messages):
        return None
    if status & _NOT_READ:
        reading = _unknown(messages[0] if messages else _not_read(status))
        return msgspec.structs.replace(reading, model=_model(found))
    protocol = _get(found, "device", "protocol")
    if protocol == "NVMe":
        reading = _nvme(found, status)
    elif protocol == "SCSI":
        reading = _scsi(found, status)
    else:
        reading = _ata(found, status)
    return msgspec.structs.replace(
        reading,
        model=_model(found),
        notes=(*reading.notes, *_failed_self_test(found)),
        temperature_c=_degrees(_get(found, "temperature", "current")),
        power_on_h=_count(_get(found, "power_on_time", "hours")),
        long_retries=with_erc and protocol == "ATA" and _has_long_retries(found),
    )


def _has_long_retries(found: dict[str, Any]) -> bool:
    """The limit is absent if SCT error recovery control is off or unsupported (ataprint.cpp)."""
    limit = _count(_get(found, "ata_sct_erc", "read", "deciseconds")) or 0
    return bool(_count(_get(found, "rotation_rate"))) and not 0 < limit <= _RETRIES_MAX_DECISECONDS


def _unknown(reason: str) -> SmartReading:
    return SmartReading(health=SmartHealth.UNKNOWN, reason=reason)


def _not_read(status: int) -> str:
    if status & _NOT_OPENED:
        return "it could not be opened or identified"
    return f"smartctl exited with status {status}"


# --- each kind of disk -------------------------------------------------------------------


def _nvme(found: dict[str, Any], status: int) -> SmartReading:
    log = _get(found, "nvme_smart_health_information_log")
    bits = _count(_get(log, "critical_warning"))
    spare = _limited_percent(_get(log, "available_spare"))
    if spare == 0 and not (bits or 0) & 0x01:
        spare = None  # QEMU's disks always report 0
    health, reason = _verdict(found, status), ""
    notes: tuple[str, ...] = ()
    errors, wear = _count(_get(log, "media_errors")), _percent(_get(log, "percentage_used"))
    if bits is not None:
        severe = [why for bit, why, failing in _NVME_BITS if failing and bits & bit]
        notes = tuple(why for bit, why, failing in _NVME_BITS if not failing and bits & bit)
        is_worn = (wear or 0) >= 100 and errors == 0
        if is_worn and bits & _NVME_DEGRADED and len(severe) == 1:
            health, notes = SmartHealth.PASSED, (*notes, _WORN)
        elif severe:
            health, reason = SmartHealth.FAILING, "; ".join(severe)
        elif notes or health is SmartHealth.UNKNOWN:
            health = SmartHealth.PASSED
    return SmartReading(
        health=health,
        reason=reason or _reason(health, found, status),
        media_errors=errors,
        wear_percent=wear,
        spare_percent=spare,
        spare_least_percent=_limited_percent(_get(log, "available_spare_threshold")),
        notes=notes,
    )


def _scsi(found: dict[str, Any], status: int) -> SmartReading:
    health = _verdict(found, status)
    notes: tuple[str, ...] = ()
    sense = _get(found, "smart_status", "scsi")
    why = _text(_get(sense, "ie_string"))
    if _get(sense, "asc") == _SCSI_WARNING:
        health, notes = SmartHealth.PASSED, (why or "it reports a warning without a reason",)
    log = _get(found, "scsi_error_counter_log")
    kinds = ("read", "write", "verify")
    failed = [_count(_get(log, kind, "total_uncorrected_errors")) for kind in kinds]
    known = [count for count in failed if count is not None]
    if (_get(sense, "asc"), _get(sense, "ascq")) == _SCSI_ENDURANCE_MET and not any(known):
        health, notes = SmartHealth.PASSED, (_WORN,)
    return SmartReading(
        health=health,
        reason=why if why and health is SmartHealth.FAILING else _reason(health, found, status),
        reallocated=_count(_get(found, "scsi_grown_defect_list")),
        pending=_count(_get(found, "scsi_pending_defects", "count")),
        media_errors=_count(sum(known)) if known else None,
        wear_percent=_first(
            _percent(_get(found, "scsi_percentage_used_endurance_indicator")),
            _percent(_get(found, "endurance_used", "current_percent")),
        ),
        notes=notes,
    )


def _ata(found: dict[str, Any], status: int) -> SmartReading:
    """Parses the output for an ATA disk, or for one whose protocol is not named."""
    attributes = _attributes(found)
    by_number = {
        _count(_get(attribute, "id")): attribute
        for attribute in reversed(attributes)
        if _DEFECTS.search(_text(_get(attribute, "name")))
    }
    below = [
        f"attribute {_text(_get(attribute, 'name'))} is below its threshold"
        for attribute in attributes
        if _get(attribute, "when_failed") == "now"
    ]
    uncorrectable = [_raw(by_number.get(number)) for number in _UNCORRECTABLE]
    known = [count for count in uncorrectable if count is not None]
    health = _verdict(found, status)
    has_errors = any(known) or _raw(by_number.get(_PENDING))
    if health is SmartHealth.FAILING and _fails_by_wear(attributes) and not has_errors:
        health, below = SmartHealth.PASSED, [_WORN, *below]
    failing = health is SmartHealth.FAILING
    return SmartReading(
        health=health,
        reason="; ".join(below[:_NOTES_MAX])
        if failing and below
        else _reason(health, found, status),
        reallocated=_raw(by_number.get(_REALLOCATED)),
        pending=_raw(by_number.get(_PENDING)),
        media_errors=max(known) if known else None,
        wear_percent=_first(
            _percent(_get(found, "endurance_used", "current_percent")),
            _device_statistic(found, "Percentage Used Endurance Indicator"),
            _attribute_wear(attributes),
        ),
        spare_percent=_limited_percent(_get(found, "spare_available", "current_percent")),
        spare_least_percent=_limited_percent(_get(found, "spare_available", "threshold_percent")),
        notes=() if failing else tuple(below[:_NOTES_MAX]),
    )


def _fails_by_wear(attributes: list[dict[str, Any]]) -> bool:
    """Only pre-failure attributes affect the verdict. A value of 0 can mean read-only."""
    failed = (each for each in attributes if _get(each, "when_failed") == "now")
    causes = [each for each in failed if _get(each, "flags", "prefailure") is not False]
    return bool(causes) and all(
        _get(each, "name") in _LIFE_LEFT and _count(_get(each, "value")) for each in causes
    )


def _attributes(found: dict[str, Any]) -> list[dict[str, Any]]:
    return _dicts(_get(found, "ata_smart_attributes", "table"))[:_ATTRIBUTES_MAX]


def _raw(attribute: dict[str, Any] | None) -> int | None:
    """Returns the first number of a raw value such as "12 (0 3)". `value` combines them all."""
    first = _text(_get(attribute, "raw", "string")).split(" ")[0]
    if first.isascii() and first.isdigit():
        return _count(int(first))
    return _count(_get(attribute, "raw", "value"))


def _attribute_wear(attributes: list[dict[str, Any]]) -> int | None:
    for attribute in attributes:
        name, left = _get(attribute, "name"), _count(_get(attribute, "value"))
        if name in _RAW_LIFE_LEFT and left == 100 and 1 < (_raw(attribute) or 0) < 100:
            left = _raw(attribute)
        if name in _LIFE_LEFT and left is not None:
            return max(0, 100 - left)
    return None


def _device_statistic(found: dict[str, Any], name: str) -> int | None:
    for page in _dicts(_get(found, "ata_device_statistics", "pages")):
        for entry in _dicts(_get(page, "table")):
            if _get(entry, "name") == name and _get(entry, "flags", "valid") is not False:
                return _percent(_get(entry, "value"))
    return None


# --- self-tests --------------------------------------------------------------------------


class _SelfTest(msgspec.Struct, frozen=True):
    """`passed` is None if the test was aborted or is still running."""

    extended: bool
    passed: bool | None
    words: str


def _failed_self_test(found: dict[str, Any]) -> tuple[str, ...]:
    """Returns a note about the last self-test that failed; none if a test of the same kind or an
    extended one has passed since."""
    short_passed = False
    for test in (*_ata_self_tests(found), *_nvme_self_tests(found), *_scsi_self_tests(found)):
        if test.passed and test.extended:
            break
        short_passed = short_passed or test.passed is True
        if test.passed is False and (test.extended or not short_passed):
            kind = "extended" if test.extended else "short"
            words = test.words.removeprefix("Completed: ").rstrip(" ->")
            return (f"its last {kind} self-test failed: {words}",)
    return ()


def _ata_self_tests(found: dict[str, Any]) -> list[_SelfTest]:
    """Returns the newest test first, like the functions below."""
    log = _get(found, "ata_smart_self_test_log")
    tests = []
    for entry in _dicts(_get(log, "extended", "table")) or _dicts(_get(log, "standard", "table")):
        passed = _get(entry, "status", "passed")
        tests.append(
            _SelfTest(
                extended=(_count(_get(entry, "type", "value")) or 0) & 0x7F == _EXTENDED,
                passed=passed if isinstance(passed, bool) else None,
                words=_text(_get(entry, "status", "string")),
            )
        )
    return tests


def _nvme_self_tests(found: dict[str, Any]) -> list[_SelfTest]:
    return [
        _SelfTest(
            extended=_get(entry, "self_test_code", "value") == _EXTENDED,
            passed=_passed(_get(entry, "self_test_result", "value"), _NVME_FAILED),
            words=_text(_get(entry, "self_test_result", "string")),
        )
        for entry in _dicts(_get(found, "nvme_self_test_log", "table"))
    ]


def _scsi_self_tests(found: dict[str, Any]) -> list[_SelfTest]:
    entries = [_get(found, f"scsi_self_test_{number}") for number in range(_SCSI_SELF_TESTS)]
    return [
        _SelfTest(
            extended=_get(entry, "code", "value") in _SCSI_EXTENDED,
            passed=_passed(_get(entry, "result", "value"), _SCSI_FAILED),
            words=_text(_get(entry, "result", "string")),
        )
        for entry in _dicts(entries)
    ]


def _passed(result: object, failed: range) -> bool | None:
    number = _count(result)
    return True if number == 0 else False if number in failed else None


# --- all kinds of disks -----------------------------------------------------------------------


def _verdict(found: dict[str, Any], status: int) -> SmartHealth:
    passed = _get(found, "smart_status", "passed")
    if passed is False or status & _FAILING:
        return SmartHealth.FAILING
    return SmartHealth.PASSED if passed is True else SmartHealth.UNKNOWN


def _reason(health: SmartHealth, found: dict[str, Any], status: int) -> str:
    if health is SmartHealth.PASSED:
        return ""
    if health is SmartHealth.FAILING:
        return "SMART predicts a failure"
    if _get(found, "smart_support", "available") is False:
        return "it does not support SMART"
    if _get(found, "smart_support", "enabled") is False:
        return "SMART is disabled; enable it with 'smartctl -s on'"
    messages = _messages(found)
    if not messages and status & _REFUSED:
        return "a SMART command failed, or its response was corrupt"
    return messages[0] if messages else "it does not report its health"


def _model(found: dict[str, Any]) -> str:
    return _text(_get(found, "model_name")) or _text(_get(found, "scsi_model_name"))


def _messages(found: dict[str, Any]) -> list[str]:
    """Returns smartctl's messages, errors first."""
    entries = _dicts(_get(found, "smartctl", "messages"))
    entries.sort(key=lambda entry: _get(entry, "severity") != "error")
    return [text for entry in entries if (text := _text(_get(entry, "string")))]


# --- values of any type --------------------------------------------------------


def _get(found: object, *keys: str) -> Any:
    for key in keys:
        if not isinstance(found, dict):
            return None
        found = found.get(key)
    return found


def _dicts(found: object) -> list[dict[str, Any]]:
    return [each for each in found if isinstance(each, dict)] if isinstance(found, list) else []


def _text(found: object) -> str:
    """Returns the text as a single line of limited length."""
    return " ".join(found.split())[:_TEXT_MAX] if isinstance(found, str) else ""


def _count(found: object) -> int | None:
    if isinstance(found, bool) or not isinstance(found, int):
        return None
    return found if 0 <= found <= _COUNT_MAX else None


def _percent(found: object) -> int | None:
    """Returns a percentage of wear. It can exceed 100; disks report at most 255."""
    count = _count(found)
    return count if count is not None and count <= 255 else None


def _limited_percent(found: object) -> int | None:
    """Returns a percentage up to 100. Some disks report 255 for values that they do not measure."""
    count = _count(found)
    return count if count is not None and count <= 100 else None


def _degrees(found: object) -> int | None:
    """Returns a plausible temperature. Disks without a sensor report 0, 255 or similar values."""
    if isinstance(found, bool) or not isinstance(found, int):
        return None
    return found if found and -60 <= found <= 200 else None


def _first(*found: int | None) -> int | None:
    return next((each for each in found if each is not None), None)
