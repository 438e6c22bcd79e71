"""Defines the settings that the rules follow."""

import msgspec

from vastskyd.model.cluster.smart import SmartLimits


class Policy(msgspec.Struct, frozen=True):
    """Settings of the administrator. An attach job fails after `attach_timeout_s`. A volume is
    scrubbed when its last scrub is older than `scrub_interval_s`; 0 disables this."""

    rebuild_delay_s: float = 600.0
    failover_delay_s: float = 5.0
    rebuilds_per_disk: int = 1
    sync_rate_min_kib_s: int = 32_768
    sync_rate_max_kib_s: int = 200_000
    segment_max_bytes: int = 64 * 1024**3
    attach_timeout_s: float = 120.0
    scrub_interval_s: float = 672 * 3600.0
    scrub_start_hours: tuple[int, ...] = ()
    local_copy_delay_s: float = 600.0
    write_back_on_fast_disks: bool = False
    smart: SmartLimits = msgspec.field(default_factory=SmartLimits)

    @property
    def expects_stalls(self) -> bool:
        """Whether the administrator has raised the failover delay."""
        return self.failover_delay_s > Policy().failover_delay_s

    @property
    def sent_to_nodes(self) -> tuple[object, ...]:
        """The settings that every node's desired state depends on."""
        rates = self.sync_rate_min_kib_s, self.sync_rate_max_kib_s
        return *rates, self.smart, self.write_back_on_fast_disks
