"""Tests changes to a volume's running iSCSI target, with a directory in place of configfs."""

import shutil
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from tests.services.serving_fixtures import ID, ISCSI
from vastskyd.head.planning.serving import needs_stop
from vastskyd.kernel import sysfs, tcp_connections
from vastskyd.model.errors import DeviceError
from vastskyd.services.directory import Applied, SettingsDirectory
from vastskyd.services.target import ServedVolumes
from vastskyd.transports.iscsi import volume_configfs as target
from vastskyd.transports.iscsi import volume_target


def export(*initiators, discards=False):
    serving = replace(ISCSI.serving, initiators=initiators, user="data", secret="secret")
    return replace(ISCSI, serving=serving, discards=discards)


def write(path, value):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(value)


@pytest.fixture(autouse=True)
def acls(tmp_path, monkeypatch):
    """Creates a target for the initiator `b`, without UNMAP."""
    for name in ("TARGETS", "DEVICES", "_FILES"):
        monkeypatch.setattr(target, name, tmp_path / name)
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    monkeypatch.setattr(sysfs, "write_attribute", write)
    monkeypatch.setattr(target, "remove_directories", lambda *each: [*map(shutil.rmtree, each)])
    target._claim(ISCSI)
    write(target._file(ID) / "attrib/emulate_tpu", "0")
    write(target._group(ID) / "enable", "1")
    (directory := target._group(ID) / "acls").mkdir()
    target.update(export("b"))
    return directory


def test_remaining_initiators_keep_their_acls(acls):
    (acls / "b/session").touch()
    for wanted in (export("a", "b"), export("b", "c")):
        target.update(wanted)
        assert target.volumes({}) == (wanted,)
    assert (acls / "b/session").exists()


def test_an_interrupted_update_is_completed_without_a_stop(acls):
    (acls / "a").mkdir()
    assert not needs_stop(*target.volumes({}), export("a", "b"))
    target.update(export("a", "b"))
    assert (acls / "a/lun_0/unit").is_symlink()
    assert (acls / "a/auth/password").read_text() == "secret"


def test_a_disabled_target_is_replaced(acls):
    write(acls.parent / "enable", "0")
    assert needs_stop(*target.volumes({}), export("b"))


@pytest.mark.parametrize("has_pool", [False, True])
@pytest.mark.parametrize("limit", [0, 1 << 26])
def test_unmap_needs_a_pool_and_a_device_that_discards(tmp_path, has_pool, limit):
    write(tmp_path / "dm-3/queue/discard_max_bytes", str(limit))
    wanted = export("b", discards=has_pool)
    assert not needs_stop(*target.volumes({}), wanted)
    target.update(wanted)
    assert target.volumes({}) == (export("b", discards=has_pool and limit > 0),)
    assert not target.lacks_unmap(wanted)


@pytest.mark.parametrize("error", [None, DeviceError("not supported")])
def test_removal_aborts_unfinished_logins_if_the_kernel_can(acls, monkeypatch, error):
    monkeypatch.setattr(tcp_connections, "abort_accepted", abort := Mock(side_effect=error))
    monkeypatch.setattr(target, "remove_disabled", Mock())
    target.remove(ID)
    abort.assert_called_once_with("192.0.2.10", 3260)
    assert not list(acls.iterdir())


def test_a_blocked_session_does_not_leave_other_removed_initiators_the_disk(acls, monkeypatch):
    target.update(export("a", "b", "c"))
    monkeypatch.setattr(target, "remove_directories", Mock(side_effect=TimeoutError))
    with pytest.raises(TimeoutError):
        target.update(export("c"))
    assert [each for each in "abc" if (acls / each / "lun_0/unit").is_symlink()] == ["c"]


async def test_other_exports_do_not_wait_for_the_removal_of_an_acl(acls, tmp_path, monkeypatch):
    """rmdir(2) keeps `acls` locked until the initiator's commands have ended."""
    SettingsDirectory(tmp_path / "served" / ID).save(Applied(export("c"), complete=False), {})
    (acls.parent / "np/192.0.2.10:3260").mkdir(parents=True)
    monkeypatch.setattr(volume_target.configfs, "MODULES", Mock())
    monkeypatch.setattr(target, "HostAddresses", lambda: Mock(all=lambda: ("192.0.2.10", "::1")))
    monkeypatch.setattr(sysfs, "names", names := Mock(wraps=sysfs.names))
    calls = Mock(call=AsyncMock(side_effect=lambda act, *_, **__: act()))
    head = ServedVolumes(volume_target.IscsiVolumes(calls), Mock(), tmp_path / "served")
    listed = await head.served()
    assert "192.0.2.10" not in target._listen_addresses("", 3260)
    assert (acls,) not in [each.args for each in names.call_args_list]
    assert listed == (export("c"),)
    write(acls.parent / "enable", "0")
    assert needs_stop(*await head.served(), export("c"))
