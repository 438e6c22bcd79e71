"""Provides example views of backups."""

import msgspec

from vastskyd.model.api import views
from vastskyd.model.cluster.backups import UnreadableVolume
from vastskyd.model.units import GIB, MIB

NAS = views.BackupTargetView(
    name="nas", url="/mnt/nas/vastsky", head="m1", created_s=1.7e9, volume_count=1,
    volumes=("data",),
)  # fmt: skip
CLOUD = views.BackupTargetView(
    name="cloud", url="s3:https://s3.example.com/backups", head="m1", created_s=1.7e9,
    volume_count=0, volumes=(),
)  # fmt: skip
FIRST = views.VolumeBackup(
    name="data@20231114-221320", id=64 * "a", target="nas", volume="data", volume_id="v1",
    size_bytes=4 * GIB, added_bytes=3 * GIB, made_s=1.7e9, scheduled=False, verified_s=1.7e9 + 60,
)  # fmt: skip
SECOND = msgspec.structs.replace(
    FIRST, name="data@20231115-221320", id=64 * "b", added_bytes=12 * MIB, made_s=1.7e9 + 86400,
    scheduled=True, verified_s=0.0,
)  # fmt: skip
UNREADABLE = UnreadableVolume(
    target="nas", volume="mail", volume_id="v2", error_code="Damaged", message="it is damaged",
    hint="repair it",
)  # fmt: skip
NIGHTLY = views.BackupStatus(
    target="nas", every_s=86400.0, at="02:00", time_zone="Europe/Berlin", keep_daily=7,
    keep_monthly=6, next_s=1.7e9 + 2 * 86400, last_backup=SECOND.name,
    last_success_s=SECOND.made_s, added_bytes=SECOND.added_bytes, incremental=True,
)  # fmt: skip
FAILING = views.BackupStatus(target="cloud", failures=2, failed_s=1.7e9, error="the bucket is full")
