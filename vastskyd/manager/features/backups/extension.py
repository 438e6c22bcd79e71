"""Registers backups with the manager."""

from vastskyd.manager.features.backups import (
    bases,
    commands,
    jobs,
    metrics,
    replacement,
    schedule,
    standbys,
    state,
    views,
)
from vastskyd.manager.features.backups.restores import finish_restores
from vastskyd.manager.features.backups.snapshots import delete_backup_snapshots
from vastskyd.manager.features.backups.tasks import follow_backup_tasks
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.model.api import requests

BACKUPS = Extension[PlanningContext](
    commands={
        requests.AddBackupTarget: commands.add_target,
        requests.RemoveBackupTarget: commands.remove_target,
        requests.CreateBackup: commands.create_backup,
        requests.SetBackupSchedule: commands.set_schedule,
        requests.VerifyBackups: commands.verify_backups,
        requests.RestoreBackup: commands.restore_backup,
        requests.ReplaceVolume: replacement.replace_volume,
        requests.UpdateStandby: commands.update_standby,
        requests.PromoteVolume: commands.promote_volume,
        requests.DeleteBackup: commands.delete_backup,
    },
    queries={requests.ListBackupTargets: views.list_targets},
    jobs=jobs.JOB_TYPES,
    rules={
        Phase.SCHEDULES: (schedule.start_due_backups, standbys.start_due_updates),
        Phase.TASKS: (follow_backup_tasks, finish_restores, delete_backup_snapshots),
    },
    has_work=schedule.has_backup_work,
    after_request=schedule.warn_of_ended_backups,
    on_created=schedule.inherit_schedules,
    on_deleted=state.retain_plans,
    on_data_changed=bases.require_full_backups,
    on_corruption=bases.suspect_backups,
    volume_spec=standbys.working_spec,
    volume_view=views.with_backups,
    problems=views.backup_problems,
    notes=views.backup_notes,
    metrics={metrics.backup_metrics: metrics.METRICS},
    recover_volume=bases.recover_plans,
)
