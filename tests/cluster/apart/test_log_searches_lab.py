"""Provokes the messages of other programs whose absence guest tests assert."""

import pytest

from tests.cluster.secret_fixtures import COMMAND_LINES, JOURNAL, revealing
from tests.cluster.volume_fixtures import needs_recovery, replayed_journal
from tools.cluster.cluster import eventually
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

CAUSES = {
    "Failed with result": "systemd-run --wait false",
    "243/CREDENTIALS": "systemd-run --wait -p LoadCredential=key:/missing true",
    "ordering cycle": """cd /run/systemd/system
        printf '[Unit]\\nWants=b.target\\nAfter=b.target\\n' >a.target
        printf '[Unit]\\nAfter=a.target\\n' >b.target
        systemctl start a.target""",
    "Traceback": """python3 -c 'import logging, systemd.journal
logging.root.addHandler(systemd.journal.JournalHandler())
try: 1 / 0
except Exception: logging.exception("failed")'""",
}


@pytest.fixture(scope="module")
def guest():
    with Lab() as lab:
        lab.up({"head1": []})
        yield lab["head1"]


@pytest.mark.parametrize("message", CAUSES)
def test_the_journal_shows(guest, message):
    def count():
        return guest.run("journalctl -q -b -o cat").stdout.count(message)

    before = count()
    guest.run(CAUSES[message], check=False)
    eventually("it is logged", lambda: count() > before, 30)


def test_a_secret_is_found(guest):
    sources = [JOURNAL, COMMAND_LINES]
    assert not revealing(guest, sources, "Passw0rd")
    guest.run("systemd-run --description=leak sh -c 'echo Passw0rd; sleep 120; true'")
    eventually("both reveal it", lambda: revealing(guest, sources, "Passw0rd") == sources, 30)


def test_an_unclean_file_system_is_recognized(guest):
    guest.run("mkfs.ext4 -q /run/mounted 8M && mount /run/mounted /mnt && sync -f /mnt")
    device = guest.run("cp /run/mounted /run/copy && losetup -f --show /run/copy").stdout.strip()
    for is_unclean in (True, False):
        assert needs_recovery(guest, device) == is_unclean
        guest.run(f"mount {device} /srv && umount /srv")
        assert replayed_journal(guest, device) == is_unclean


def test_sysfs_reports_a_bad_block_log_that_exceeds_a_page(guest):
    guest.run(
        """set -e
        truncate -s 1G /run/leg && leg=$(losetup -f --show /run/leg)
        mdadm --create /dev/md9 --run --level 1 --raid-devices 2 --bitmap none $leg missing
        cd /sys/block/md9/md/dev-${leg#/dev/}
        for sector in $(seq 1000000 16 1007600); do echo $sector 1 >bad_blocks; done
        cat bad_blocks >/dev/null""",
        120,
    )
    assert "bad count" in guest.run("dmesg").stdout
