"""Reads and checks the udev properties of devices."""

from tests.contract.lab_world import aside


async def properties(device: str) -> dict[str, str]:
    text = await aside(f"udevadm settle && udevadm info --query=property --name={device}")
    return dict(line.split("=", 1) for line in text.splitlines())


async def assert_left_alone(device: str) -> None:
    told = await properties(device)
    assert told["SYSTEMD_READY"] == "0"
    assert told["VASTSKY_INTERNAL"] == "1"
    assert told["DM_UDEV_DISABLE_OTHER_RULES_FLAG"] == "1"
    assert not {"ID_FS_TYPE", "ID_FS_USAGE", "ID_FS_UUID", "ID_PART_TABLE_TYPE"} & told.keys()
    assert "/disk/" not in told.get("DEVLINKS", "")
