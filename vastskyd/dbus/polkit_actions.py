"""Lists the polkit actions that packaging/org.vastsky.vastsky1.policy defines."""

from enum import StrEnum

PREFIX = "org.vastsky.vastsky1."


class Action(StrEnum):
    CREATE_VOLUME = "create-volume"
    ATTACH_VOLUME = "attach-volume"
    CHANGE_VOLUME = "change-volume"
    FAILOVER_VOLUME = "failover-volume"
    DESTROY_DATA = "destroy-data"
    MANAGE_SHARES = "manage-shares"
    MANAGE_OBJECT_STORES = "manage-object-stores"
    MANAGE_DISKS = "manage-disks"
    MANAGE_NODES = "manage-nodes"
    MANAGE_CLUSTER = "manage-cluster"
    CHANGE_CLUSTER = "change-cluster"
    CANCEL_JOB = "cancel-job"
    BACK_UP = "back-up"
    MANAGE_BACKUP_TARGETS = "manage-backup-targets"

    @property
    def id(self) -> str:
        """The action's full name, as in the policy file."""
        return PREFIX + self.value
