"""Tests the table of a wreck on a kernel that refuses dm-flakey, with a real loop device."""

import errno

from tests.kernel.loops import nobody_looks_for_one
from tests.requirements import require_loop_devices
from tests.waiting import block_until
from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, loops, tables, wrecks
from vastskyd.model.device_names import WRECK_FILE
from vastskyd.model.units import MIB


def test_without_dm_flakey_a_wreck_gets_an_error_table(monkeypatch, caplog):
    require_loop_devices()
    offered, loaded = [], []

    def swap(_name, table, _udev):
        if table[0].kind == "flakey":
            offered.append(sysfs.number_name(table[0].parameters.split()[0]))
            raise OSError(errno.EINVAL, "Invalid argument")  # dm_table_add_target in dm-table.c
        loaded.append(table)

    monkeypatch.setattr(active_table, "read", lambda _: tables.error(MIB))
    monkeypatch.setattr(active_table, "swap", swap)
    with nobody_looks_for_one():
        wrecks.fail("volume")
    assert loaded == [tables.error(MIB)]
    assert "dm-flakey" in caplog.text
    (loop,) = offered
    block_until(lambda: not loops.has_file(loop, WRECK_FILE), "the loop device is free")
