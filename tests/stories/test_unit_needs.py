"""The checks of a standby head read units as systemd does."""

import pytest

from tests.stories.head_fixtures import RELAY, Head
from tests.stories.target_fixtures import on_head, run_on_head
from vastskyd.kernel import subprocesses
from vastskyd.model.state.needs import Account, Need, NeedKind
from vastskyd.services.needs import accounts, unmet
from vastskyd.services.units.systemd import Systemd

# Each setting, and what the head lacks for it.
BROKEN = {
    "User=absent": "absent",
    "Group=absent": "absent",
    "DynamicUser=yes\nSupplementaryGroups=root absent": "absent",
    "EnvironmentFile=/etc/default/an absent file": "/etc/default/an absent file",
    "EnvironmentFile=/etc/%i.env": "/etc/17-db.env",
    "WorkingDirectory=/opt/absent": "/opt/absent",
    'ReadWritePaths=/var/log "/var/log/an absent one"': "/var/log/an absent one",
    "BindPaths=/var/lib/absent:/var/log": "/var/lib/absent",
    "RootDirectory=/var/lib/absent": "/var/lib/absent",
    'ExecStartPre="/opt/an application/run"': "/opt/an application/run",
    r"ExecStartPost=/opt/absent 'first\n\nsecond'": "/opt/absent",
    "[Unit]\nAssertPathExists=/etc/absent/%I/db.conf": "/etc/absent/17/db/db.conf",
    "[Unit]\nConditionFileNotEmpty=/etc/absent": "/etc/absent",
    "[Unit]\nConditionPathExists=%E/absent/%i.conf": "/etc/absent/17-db.conf",
    "[Unit]\nAssertPathIsDirectory=\\\n/etc/continued": "/etc/continued",
}
SOUND = (
    "EnvironmentFile=-/etc/absent\nWorkingDirectory=-/opt/absent\nReadWritePaths=-/var/absent",
    "BindPaths=-/var/absent:/var/log\nExecStartPre=-/opt/absent",
    "EnvironmentFile=/etc/passw*\nWorkingDirectory=~",
    "DynamicUser=yes\nUser=absent\nGroup=absent",
    "User=4321\nGroup=4321",
    "StateDirectory=db/data\nWorkingDirectory=%S/db\nLogsDirectory=db\nReadWritePaths=/var/log/db",
    "StateDirectory=db:linked\nWorkingDirectory=%S/linked",
    "RuntimeDirectory=db\nWorkingDirectory=/run/db",
    "ExecStartPre=+mkdir /var/absent\nReadWritePaths=/var/absent",
    "EnvironmentFile=/srv/vastsky/db/env\nWorkingDirectory=/var/lib/mysql/data",
    "[Unit]\nAssertPathExists=/etc/linked/db.conf\nAssertPathIsMountPoint=/var/absent",
    "[Unit]\nConditionPathExists=!/etc/absent\nConditionPathExists=|/etc/absent",
    "[Unit]\nConditionPathExists=/etc/absent\nConditionHost=",
    r"ExecStartPre=echo 'text\n\nId=other.service\nLoadState=masked\nUser=absent'",
)


@pytest.fixture
def head(tmp_path, monkeypatch):
    monkeypatch.setattr(subprocesses, "run", run_on_head)
    made = Head(tmp_path)
    yield made
    made.power_off()


def install(head: Head, settings: tuple[str, ...]) -> list[Need]:
    for number, text in enumerate(settings):
        path = head.disk / f"etc/systemd/system/unit{number}@.service"
        path.write_text(f"[Service]\nExecStart=sleep infinity\n{text}\n")
    names = (f"unit{number}@17-db.service" for number in range(len(settings)))
    return [Need(kind=NeedKind.UNIT, name=name) for name in names]


async def test_each_unit_gets_its_own_findings(head):
    settings = (*SOUND, *BROKEN)
    needs = install(head, settings)
    systemd = Systemd(head.path(RELAY))
    head.sh("ln -s /var/lib/mysql/etc /etc/linked")
    found = await on_head(head, unmet(needs, systemd, head.path("/"), ["/var/lib/mysql"]))
    lacking = [(settings[needs.index(e.need)], e.file or e.group or e.lacks.name) for e in found]
    assert sorted(lacking) == sorted(BROKEN.items())


@pytest.mark.long
async def test_the_ids_of_the_accounts_are_found(head):
    (unit,) = install(head, ("User=web\nGroup=logs\nSupplementaryGroups=absent",))
    head.add_accounts(db=4001, web=4002, logs=4003)
    needs = [unit, Need(kind=NeedKind.USER, name="db")]
    assert await on_head(head, accounts(needs, Systemd(head.path(RELAY)))) == [
        Account(name="db", uid=4001, gid=4001),
        Account(name="web", uid=4002, gid=4002, unit=unit.name),
        Account(name="logs", gid=4003, unit=unit.name),
    ]
