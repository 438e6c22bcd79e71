"""The checks of a standby head, with real files and accounts. tests/stories/ asks systemd too."""

import os
from unittest.mock import AsyncMock, Mock

import pytest

from tests.services.serving_fixtures import command
from vastskyd.kernel import subprocesses
from vastskyd.model.errors import DeviceError
from vastskyd.model.state.needs import Need, NeedKind, Unmet
from vastskyd.services.needs import accounts, unmet
from vastskyd.services.units.unit_settings import UnitSettings

UNIT = Need(kind=NeedKind.UNIT, name="db.service")


def need(kind, name):
    return Need(kind=NeedKind(kind), name=name)


def starts(*paths, optional=False):
    return {"ExecStart": [command(each, optional=optional) for each in paths]}


def systemd_with(values):
    return Mock(settings=AsyncMock(return_value={UNIT.name: UnitSettings.of(values)}))


@pytest.fixture
def root(tmp_path):
    modules = tmp_path / "usr/lib/modules" / os.uname().release
    for directory in (modules, tmp_path / "usr/bin", tmp_path / "opt"):
        directory.mkdir(parents=True)
    (modules / "modules.dep").write_text("kernel/drivers/net/veth.ko.xz:\n")
    (tmp_path / "usr/bin/db").touch()
    for link, target in (("bin", "usr/bin"), ("opt/db", "/srv/vastsky/db"), ("opt/loop", "loop")):
        (tmp_path / link).symlink_to(target)
    return tmp_path


@pytest.mark.parametrize(
    ("shown", "expected"),
    [
        ({"LoadState": "not-found"}, {}),
        ({"LoadState": "masked"}, {"state": "masked"}),
        ({"LoadState": "bad-setting"}, {"state": "bad-setting"}),
        (starts("db", "/bin/gone"), {"lacks": need("program", "/bin/gone")}),
        (starts("gone"), {"lacks": need("program", "gone")}),
        ({"DynamicUser": False, "User": "no-such-user"}, {"lacks": need("user", "no-such-user")}),
        (starts("/bin/db") | {"User": "root", "RootImage": "", "LoadState": "loaded"}, None),
        (starts("/bin/gone", optional=True), None),
        (starts("/bin/gone") | {"RootImage": "/srv/db.raw"}, None),
        (starts("/srv/vastsky/db/run", "/opt/db/run", "/home/db/run"), None),
        (starts("/opt/loop"), None),
        ({"DynamicUser": True, "User": "no-such-user"}, None),
        ({"User": "54321"}, None),
    ],
)
async def test_units(root, shown, expected):
    found = await unmet([UNIT], systemd_with(shown), root)
    assert found == ([] if expected is None else [Unmet(need=UNIT, **expected)])


async def test_files_at_a_mount_point_are_not_missed(root):
    systemd = systemd_with(starts("/opt/app/bin/run"))
    assert await unmet([UNIT], systemd, root) != []
    assert await unmet([UNIT], systemd, root, ["/opt/app"]) == []


async def test_the_rest_is_checked_while_systemd_does_not_answer(root):
    absent = [need("user", "no-such-user"), need("program", "ip"), need("module", "ipvlan")]
    present = [UNIT, need("user", "root"), need("program", "db"), need("module", "veth")]
    systemd = Mock(settings=AsyncMock(side_effect=DeviceError("timeout")))
    assert await unmet(present + absent, systemd, root) == [Unmet(need=each) for each in absent]


@pytest.mark.parametrize(("names", "missing"), [(["DB", "web"], ["web"]), (["hangs"], [])])
async def test_accounts_of_a_directory_service(root, monkeypatch, names, missing):
    async def getent(argv, *_, **__):
        if "hangs" in argv:
            raise DeviceError("timeout")
        return subprocesses.Outcome(argv, 2 * ("web" in argv), "db:x:1\n" * ("DB" in argv), "")

    monkeypatch.setattr(subprocesses, "run", getent)
    needs = [need("user", each) for each in names]
    found = await unmet(needs, Mock(settings=AsyncMock(return_value={})), root)
    assert [each.need.name for each in found] == missing


@pytest.mark.parametrize(("limit", "has_maps"), [(100, True), (0, True), (100, False)])
async def test_an_owner_can_be_mapped_only_with_user_namespaces(tmp_path, limit, has_maps):
    for directory in ("sys/user", "self"):
        (tmp_path / directory).mkdir(parents=True)
    (tmp_path / "sys/user/max_user_namespaces").write_text(f"{limit}\n")
    if has_maps:
        (tmp_path / "self/uid_map").touch()
    systemd = Mock(settings=AsyncMock(return_value={}))
    (owner,) = await accounts([need("user", "root")], systemd, tmp_path)
    assert (owner.uid, owner.can_map) == (0, bool(limit and has_maps))
