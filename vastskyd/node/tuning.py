"""Translates the configuration for the running services."""

from vastskyd.config.settings import EFFECTS, Config, Effect
from vastskyd.head.planning.leg_wait import Timeouts
from vastskyd.manager.state.policy import Policy
from vastskyd.model.cluster.smart import SmartLimits
from vastskyd.node.cluster_node import Tuning


def changed_settings(old: Config, new: Config, effect: Effect) -> list[str]:
    return [
        key
        for key, each in EFFECTS.items()
        if each is effect and old.value_of(key) != new.value_of(key)
    ]


def tuning(config: Config) -> tuple[Policy, Tuning]:
    """Returns the settings that can change at run time, for the manager and the other roles."""
    slowdown = Timeouts(config.timeouts.leg_timeout_s).slowdown
    policy = Policy(
        attach_timeout_s=Policy().attach_timeout_s * slowdown,
        rebuild_delay_s=config.timeouts.rebuild_delay_s,
        failover_delay_s=config.timeouts.failover_delay_s,
        rebuilds_per_disk=config.rebuild.per_disk,
        scrub_interval_s=config.scrub.interval_h * 3600.0,
        scrub_start_hours=config.scrub.start_hours,
        sync_rate_min_kib_s=config.rebuild.rate_min_kib_s,
        sync_rate_max_kib_s=config.rebuild.rate_max_kib_s,
        segment_max_bytes=config.placement.segment_max_bytes,
        write_back_on_fast_disks=config.placement.write_back_disks == "all",
        smart=SmartLimits(
            reallocated=config.smart.reallocated,
            pending=config.smart.pending,
            media_errors=config.smart.media_errors,
            wear_percent=config.smart.wear_percent,
            temperature_c=config.smart.temperature_c,
            forget_s=config.smart.forget_d * 86_400.0,
        ),
    )
    tuned = Tuning(
        leg_timeout_s=config.timeouts.leg_timeout_s,
        parity_leg_timeout_s=config.timeouts.parity_leg_timeout_s,
        smart_interval_s=config.smart.interval_s,
        auto_enroll=config.auto_enroll,
        allowed_units=config.serve.units,
        allowed_mount_points=config.serve.mount_points,
        zeroing_bytes_s=config.zeroing.rate_max_kib_s * 1024,
    )
    return policy, tuned
