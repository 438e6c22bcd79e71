"""An unchanged table is reloaded only if it drops flushes that the device below needs."""

from itertools import product
from unittest.mock import MagicMock, Mock

import pytest

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, crypt, ioctl, pool_tables, thin_pools
from vastskyd.kernel.luks import VolumeKey
from vastskyd.model.device_names import PoolName
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import MIB
from vastskyd.ports.crypt import CryptTable
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import PoolTable

POOL = PoolName(VolumeId("1" * 24), 1)
THROUGH, BACK = "write through", "write back"
BELOW, NUMBER = "/dev/dm-1", "252:1"


def ensure_crypt(monkeypatch):
    table, key = CryptTable(BELOW, MIB, ""), VolumeKey("00", 512)
    monkeypatch.setattr(active_table, "read", lambda _: crypt.crypt_table(NUMBER, table, key))
    crypt._ensure("v", "", table, key, filters=False)


def ensure_pool(monkeypatch):
    monkeypatch.setattr(active_table, "read", lambda _: pool_tables.pool(NUMBER, NUMBER, MIB))
    parts = {"space": BELOW, "map": "/dev/dm-3"}
    monkeypatch.setattr(thin_pools, "_ensure_parts", Mock(return_value=parts))
    monkeypatch.setattr(pool_tables, "uses_all_metadata", lambda *_: True)
    for name in ("pool_reserve", "pool_steps", "_queue_without_space"):
        monkeypatch.setattr(thin_pools, name, MagicMock())
    table = PoolTable((), (LinearTarget("", 0, MIB),))
    thin_pools._ensure_pool(POOL, table, new=False, filters=False)


@pytest.mark.parametrize("ensure", [ensure_crypt, ensure_pool])
@pytest.mark.parametrize(("above", "below"), list(product((THROUGH, BACK), repeat=2)))
def test_a_device_that_drops_flushes_is_reloaded(monkeypatch, tmp_path, ensure, above, below):
    for name, mode in (("dm-1", below), ("dm-2", above)):
        (tmp_path / name / "queue").mkdir(parents=True)
        (tmp_path / name / "queue/write_cache").write_text(mode)
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    monkeypatch.setattr(sysfs, "device_number", lambda _: NUMBER)
    answer = Mock(flags=ioctl.Flag.ACTIVE_PRESENT, minor=2)
    monkeypatch.setattr(active_table, "own", lambda *_: answer)
    monkeypatch.setattr(active_table, "swap", swap := Mock())
    ensure(monkeypatch)
    assert swap.call_count == ((above, below) == (THROUGH, BACK))
