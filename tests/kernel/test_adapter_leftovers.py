"""Tests the removal of the parts of adapters that an interrupted start has left."""

import threading
from pathlib import Path

import pytest

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import adapters, device_mapper, ioctl
from vastskyd.model.device_names import AdapterName


def test_a_part_without_a_table_is_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    adapter, discarded, is_done = AdapterName("254:3"), [], threading.Event()
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    monkeypatch.setattr(ioctl, "list_devices", lambda _: {(adapter.dm_name("member0"), 7)})
    monkeypatch.setattr(adapters, "discard", lambda each: (discarded.append(each), is_done.set()))
    assert not device_mapper._devices(None)
    assert is_done.wait(10)
    assert discarded == [adapter]
