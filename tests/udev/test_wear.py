"""Tests that wear alone is a warning, and that damage beside it is not."""

import json
from typing import Any

import pytest

from vastskyd.model.cluster.smart import SmartHealth
from vastskyd.udev.smartctl_json import parse


def nvme(bits: int, used: int, errors: int = 0) -> dict[str, Any]:
    log = {"critical_warning": bits, "percentage_used": used, "media_errors": errors}
    return {"device": {"protocol": "NVMe"}, "nvme_smart_health_information_log": log}


def scsi(ascq: int, errors: int = 0) -> dict[str, Any]:
    return {
        "device": {"protocol": "SCSI"},
        "smart_status": {"scsi": {"asc": 0x5D, "ascq": ascq}},
        "scsi_error_counter_log": {"read": {"total_uncorrected_errors": errors}},
    }


def ata(*attributes: dict[str, Any]) -> dict[str, Any]:
    return {"ata_smart_attributes": {"table": attributes}}


WORN = {"name": "Wear_Leveling_Count", "value": 1, "when_failed": "now"}


@pytest.mark.parametrize("output", [nvme(4, 100), nvme(6, 255), scsi(0x73), ata(WORN)])
def test_wear_alone_is_a_warning(output: dict[str, Any]) -> None:
    reading = parse(json.dumps(output), 8)
    assert (reading.health, reading.reason) == (SmartHealth.PASSED, "")
    assert "rated endurance" in "".join(reading.notes)


@pytest.mark.parametrize(
    "output",
    [
        nvme(4, 99), nvme(4, 100, errors=1), nvme(5, 100), nvme(12, 100), nvme(8, 100),
        scsi(0x10), scsi(0x73, errors=1),
        ata(), ata(WORN | {"value": 0}), ata(WORN | {"flags": {"prefailure": False}}),
        ata(WORN, WORN | {"name": "Reallocated_Sector_Ct"}),
        ata(WORN, {"id": 187, "raw": {"value": 3}}),
    ],
)  # fmt: skip
def test_damage_is_a_failure(output: dict[str, Any]) -> None:
    assert parse(json.dumps(output), 8).health is SmartHealth.FAILING


@pytest.mark.parametrize(
    ("name", "value", "raw", "wear"),
    [
        ("SSD_Life_Left", 100, 74, 26),
        ("Remaining_Lifetime_Perc", 100, 96, 4),
        ("SSD_Life_Left", 100, 0, 0),
        ("SSD_Life_Left", 97, 3, 3),
        ("Wear_Leveling_Count", 100, 5, 0),
    ],
)
def test_vendors_count_wear_differently(name: str, value: int, raw: int, wear: int) -> None:
    output = ata({"name": name, "value": value, "raw": {"value": raw}})
    assert parse(json.dumps(output), 0).wear_percent == wear


def test_only_attributes_that_are_named_as_defects_count() -> None:
    def counts(number: int, name: str) -> bool:
        found = parse(json.dumps(ata({"id": number, "name": name, "raw": {"value": 7}})), 0)
        return 7 in (found.reallocated, found.pending, found.media_errors)

    for number, defects, others in (
        (5, "Reallocate_NAND_Blk_Cnt Retired_Block_Count Retried_Blk_Ct Later_Bad_Block", ""),
        (
            187,
            "Reported_Uncorrect Reported_UE_Counts Total_Unc_NAND_Reads",
            "Unknown_JMF_Attribute",
        ),
        (197, "Current_Pending_Sector Read_Failure_Blk_Ct", "Not_In_Use ECC_Error_Count"),
        (198, "Offline_Uncorrectable Uncor_Read_Error_Ct", "Host_Reads_GiB Read_Sectors_Tot_Ct"),
    ):
        assert [
            each for each in f"{defects} {others}".split() if counts(number, each)
        ] == defects.split()
