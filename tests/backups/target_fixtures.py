"""Sample backup targets, and a runner for the extract command."""

from msgspec.structs import replace

from tests.backups.volume import PASSWORD
from tests.cli.conftest import runner
from vastskyd.cli.main import main
from vastskyd.model.backup_access import BackupAccess

FOLDER = BackupAccess(url="/mnt/nas", password="hunter2")
SFTP = replace(FOLDER, url="sftp:u@h:/p", ssh_key="PRIVATE KEY-----hunter2", ssh_known_hosts="h k")


def extract(*arguments, password=PASSWORD):
    return runner().invoke(main, ["backup", "extract", *arguments], input=f"{password}\n")
