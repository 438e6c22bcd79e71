"""Defines the settings: their types, defaults and limits, and when a change takes effect."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import StrEnum
from operator import attrgetter
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec

from vastskyd.model.cluster.backups import target_name
from vastskyd.model.cluster.network import ADDRESSES_MAX, PORT_MAX, own_address, parse_network
from vastskyd.model.cluster.records import Encryption, Role
from vastskyd.model.cluster.serving import UNIT_PATTERN
from vastskyd.model.mount_points import checked_mount_point
from vastskyd.model.record import Record
from vastskyd.model.units import GIB, TIB, parse_size

DEFAULT_PATH = Path("/etc/vastsky/vastskyd.toml")

SEGMENT_MAX_MOST_BYTES = 16 * TIB

# The allowed values of each key, as error messages describe them.
ALLOWED_VALUES: dict[str, str] = {
    "state_dir": "an absolute directory",
    "runtime_dir": "an absolute directory",
    "roles": 'a list of "manager", "storage" and "head", each once, as in roles = ["head"]',
    "addresses": "a list of this host's own IP addresses, one per data network, at most 4, each"
    ' once, as in addresses = ["10.0.1.7", "10.0.2.7"]',
    "port": "a TCP port from 1 to 65535",
    "rack": 'at most 63 letters, digits, ".", "_" and "-", as in rack = "r12"',
    "log_level": '"debug", "info", "warning" or "error"',
    "auto_enroll": "a list of at most 64 patterns of names in /dev/disk/by-id or /dev/disk/by-path,"
    ' as in auto_enroll = ["/dev/disk/by-id/nvme-*"]',
    "timeouts.leg_timeout_s": "seconds from 1 to 600",
    "timeouts.parity_leg_timeout_s": "seconds up to 600, or 0 to derive it from leg_timeout_s",
    "timeouts.heartbeat_s": "seconds from 0.2 to 60",
    "timeouts.dead_after_s": "seconds from 1 to 600, at least twice heartbeat_s",
    "timeouts.rebuild_delay_s": "seconds from 0 to 604800 (a week)",
    "timeouts.failover_delay_s": "seconds from 0 to 604800 (a week)",
    "rebuild.per_disk": "a number of rebuilds from 1 to 64",
    "rebuild.rate_min_kib_s": "KiB/s from 0 to 100000000",
    "rebuild.rate_max_kib_s": "KiB/s from 1024 to 100000000",
    "scrub.interval_h": "hours from 1 to 87600 (ten years), or 0 for never",
    "scrub.start_hours": "a list of hours from 0 to 23, as in start_hours = [22, 23, 0, 1]",
    "backup.rate_max_kib_s": "KiB/s from 128 to 100000000, or 0 for no limit",
    "backup.unlimited_targets": 'a list of at most 64 names, as in unlimited_targets = ["nas"]',
    "zeroing.rate_max_kib_s": "KiB/s from 1024 to 100000000, or 0 for no background zeroing",
    "smart.interval_s": "seconds from 10 to 604800 (a week), or 0 for never",
    "smart.reallocated": "a number of sectors from 1 to 1000000, or 0 for no warning",
    "smart.pending": "a number of sectors from 1 to 1000000, or 0 for no warning",
    "smart.media_errors": "a number of errors from 1 to 1000000, or 0 for no warning",
    "smart.wear_percent": "percent from 1 to 255; wear can exceed 100",
    "smart.temperature_c": "degrees Celsius from 20 to 120",
    "smart.forget_d": "days from 1 to 3650",
    "placement.segment_max": 'a size from "1G" to "16T"',
    "placement.data_encryption": '"tls" or "none"',
    "placement.write_back_disks": '"slow" or "all"',
    "serve.units": "a list of at most 256 names of systemd services, timers or path units, each"
    ' once, as in units = ["my-db.service"]',
    "serve.mount_points": "a list of at most 256 absolute directories that the head itself does not"
    ' need, each once and without a trailing slash, as in mount_points = ["/var/lib/mysql"]',
    "xmlrpc.listen": "a list of this host's own IP addresses, at most 4, each once, as in"
    ' listen = ["127.0.0.1"]',
    "xmlrpc.port": "a TCP port from 1 to 65535",
    "xmlrpc.allow": "a list of at most 64 networks",
    "metrics.listen": "a list of this host's own IP addresses, at most 4, each once, as in"
    ' listen = ["127.0.0.1"]',
    "metrics.port": "a TCP port from 1 to 65535",
    "metrics.allow": "a list of at most 64 networks",
}
TABLES = (
    "timeouts", "rebuild", "scrub", "backup", "zeroing", "smart", "placement", "serve", "xmlrpc",
    "metrics",
)  # fmt: skip
ALLOWED_VALUES |= {table: f"a table: [{table}]" for table in TABLES}


class Effect(StrEnum):
    """When a new value is used."""

    RELOAD = "reload"  # after `systemctl reload vastskyd`
    RESTART = "restart"  # after a restart of vastskyd
    JOIN = "join"  # when the host creates or joins a cluster; later changes have no effect


_RESTART = ("state_dir", "runtime_dir", "timeouts.heartbeat_s", "timeouts.dead_after_s")
_JOIN = ("roles", "addresses", "port", "rack", "placement.data_encryption")
EFFECTS: dict[str, Effect] = (
    {key: Effect.RELOAD for key in ALLOWED_VALUES if key not in TABLES}
    | dict.fromkeys(_RESTART, Effect.RESTART)
    | dict.fromkeys(_JOIN, Effect.JOIN)
)


class LogLevel(StrEnum):
    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"


_Week = Annotated[float, msgspec.Meta(ge=0, le=604_800)]
_Hour = Annotated[int, msgspec.Meta(ge=0, le=23)]
_WarnFrom = Annotated[int, msgspec.Meta(ge=0, le=1_000_000)]
_Directory = Annotated[str, msgspec.Meta(pattern=r"\A/[^\0]*\Z")]
# /dev/sd* is refused: after the next boot, such a name may be another disk's.
_DiskPattern = Annotated[str, msgspec.Meta(pattern=r"\A/dev/disk/by-(id|path)/[^/\s]+\Z")]
_Unit = Annotated[str, msgspec.Meta(pattern=UNIT_PATTERN)]


class Timeouts(Record):
    """How long hosts wait before they act on a failure."""

    leg_timeout_s: Annotated[float, msgspec.Meta(ge=1, le=600)] = 5.0
    heartbeat_s: Annotated[float, msgspec.Meta(ge=0.2, le=60)] = 2.0
    dead_after_s: Annotated[float, msgspec.Meta(ge=1, le=600)] = 6.0
    rebuild_delay_s: _Week = 600.0
    failover_delay_s: _Week = 5.0
    parity_leg_timeout_s: Annotated[float, msgspec.Meta(ge=0, le=600)] = 0.0


class Rebuild(Record):
    """How fast copies are rebuilt: at `rate_min_kib_s` while the volume is in use, otherwise at up
    to `rate_max_kib_s`. If the maximum is less than the minimum, the maximum applies."""

    per_disk: Annotated[int, msgspec.Meta(ge=1, le=64)] = 1
    rate_min_kib_s: Annotated[int, msgspec.Meta(ge=0, le=100_000_000)] = 32_768
    rate_max_kib_s: Annotated[int, msgspec.Meta(ge=1024, le=100_000_000)] = 200_000


class Scrub(Record):
    """How often the copies of each volume are compared (0: only on request), and in which hours
    of the day that may begin (none: in all)."""

    interval_h: Annotated[int, msgspec.Meta(ge=0, le=87_600)] = 672
    start_hours: Annotated[tuple[_Hour, ...], msgspec.Meta(max_length=24)] = ()


class Backup(Record):
    """How fast each backup job of this head writes to its target. 0: without a limit."""

    rate_max_kib_s: Annotated[int, msgspec.Meta(ge=0, le=100_000_000)] = 0
    unlimited_targets: Annotated[tuple[str, ...], msgspec.Meta(max_length=64)] = ()

    def rate_of(self, target: str) -> int:
        return 0 if target in self.unlimited_targets else self.rate_max_kib_s


class Zeroing(Record):
    """How fast a storage host zeroes the free space of each idle disk. 0: not at all."""

    rate_max_kib_s: Annotated[int, msgspec.Meta(ge=0, le=100_000_000)] = 100_000_000


class Smart(Record):
    """How often a storage host reads its disks' health (0: never), and the warning thresholds (0:
    no warning). Errors from before enrolment are ignored, as are errors followed by `forget_d` days
    without a new one."""

    interval_s: _Week = 1800.0
    reallocated: _WarnFrom = 1
    pending: _WarnFrom = 1
    media_errors: _WarnFrom = 1
    wear_percent: Annotated[int, msgspec.Meta(ge=1, le=255)] = 90
    temperature_c: Annotated[int, msgspec.Meta(ge=20, le=120)] = 65
    forget_d: Annotated[int, msgspec.Meta(ge=1, le=3650)] = 30


class Placement(Record):
    """How new volumes are divided into segments, whether their data is encrypted in transit, and
    which disks cache their writes. Only `cluster init` reads `data_encryption`."""

    segment_max: str = "64G"
    data_encryption: Encryption = Encryption.TLS
    write_back_disks: Literal["slow", "all"] = "slow"

    @property
    def segment_max_bytes(self) -> int:
        return parse_size(self.segment_max)


class Serve(Record):
    """The systemd services that may follow a volume on this head, and the directories where it may
    be mounted. Without these lists, whoever may serve a volume could start any unit as root, or
    replace any directory."""

    units: Annotated[tuple[_Unit, ...], msgspec.Meta(max_length=256)] = ()
    mount_points: Annotated[tuple[str, ...], msgspec.Meta(max_length=256)] = ()


class XmlRpc(Record):
    """Where VastSky's XML-RPC interface is served, and to whom. Callers are not authenticated."""

    listen: Annotated[tuple[str, ...], msgspec.Meta(max_length=ADDRESSES_MAX)] = ()
    port: Annotated[int, msgspec.Meta(ge=1, le=PORT_MAX)] = 8881
    allow: Annotated[tuple[str, ...], msgspec.Meta(max_length=64)] = ()


class Metrics(Record):
    """Where metrics for Prometheus are served, and to whom. The port is outside 9100 to 9999, the
    range that Prometheus allocates to other exporters. Callers are not authenticated."""

    listen: Annotated[tuple[str, ...], msgspec.Meta(max_length=ADDRESSES_MAX)] = ()
    port: Annotated[int, msgspec.Meta(ge=1, le=PORT_MAX)] = 8882
    allow: Annotated[tuple[str, ...], msgspec.Meta(max_length=64)] = ("127.0.0.0/8", "::1/128")


class Config(Record):
    """All settings of a host. If `roles` is None or `addresses` is empty, `cluster init` or the
    join token decides."""

    state_dir: _Directory = "/var/lib/vastsky"
    runtime_dir: _Directory = "/run/vastsky"
    roles: Annotated[tuple[Role, ...], msgspec.Meta(min_length=1)] | None = None
    addresses: Annotated[tuple[str, ...], msgspec.Meta(max_length=ADDRESSES_MAX)] = ()
    port: Annotated[int, msgspec.Meta(ge=1, le=PORT_MAX)] = 8884
    rack: Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9._-]{0,63}\Z")] = ""
    log_level: LogLevel = LogLevel.INFO
    auto_enroll: Annotated[tuple[_DiskPattern, ...], msgspec.Meta(max_length=64)] = ()
    timeouts: Timeouts = Timeouts()
    rebuild: Rebuild = Rebuild()
    scrub: Scrub = Scrub()
    backup: Backup = Backup()
    zeroing: Zeroing = Zeroing()
    smart: Smart = Smart()
    placement: Placement = Placement()
    serve: Serve = Serve()
    xmlrpc: XmlRpc = XmlRpc()
    metrics: Metrics = Metrics()

    def value_of(self, key: str) -> object:
        """Returns the value of a setting or a table by its dotted key."""
        return attrgetter(key)(self)

    @property
    def state_path(self) -> Path:
        return Path(self.state_dir)

    @property
    def runtime_path(self) -> Path:
        return Path(self.runtime_dir)


def config_of(settings: Mapping[str, Any]) -> Config:
    """Returns a configuration from values by dotted key. Settings without a value keep their
    defaults. Raises msgspec.ValidationError for a value of a wrong type or out of range."""
    tables: dict[str, Any] = {}
    for key, value in settings.items():
        table, _, name = key.rpartition(".")
        (tables.setdefault(table, {}) if table else tables)[name] = value
    return msgspec.convert(tables, Config)


# Limits that a type cannot express. own_address and parse_size also raise InvalidError.
CHECKS: dict[str, Callable[[Config], bool]] = {
    "roles": lambda config: _are_different(config.roles or ()),
    "addresses": lambda config: _are_different([own_address(each) for each in config.addresses]),
    "backup.rate_max_kib_s": lambda config: not 0 < config.backup.rate_max_kib_s < 128,
    "zeroing.rate_max_kib_s": lambda config: not 0 < config.zeroing.rate_max_kib_s < 1024,
    "smart.interval_s": lambda config: (
        config.smart.interval_s == 0 or config.smart.interval_s >= 10
    ),
    "placement.segment_max": lambda config: (
        GIB <= config.placement.segment_max_bytes <= SEGMENT_MAX_MOST_BYTES
    ),
    "serve.units": lambda config: _are_different(config.serve.units),
    "serve.mount_points": lambda config: (
        _are_different(config.serve.mount_points)
        and all(checked_mount_point(each) == each for each in config.serve.mount_points)
    ),
    "xmlrpc.listen": lambda config: _are_different(
        [own_address(each) for each in config.xmlrpc.listen]
    ),
    "xmlrpc.allow": lambda config: _are_different(
        [parse_network(each) for each in config.xmlrpc.allow]
    ),
    "metrics.listen": lambda config: _are_different(
        [own_address(each) for each in config.metrics.listen]
    ),
    "metrics.allow": lambda config: _are_different(
        [parse_network(each) for each in config.metrics.allow]
    ),
}


NAME_CHECKS: dict[str, Callable[[str], object]] = {"backup.unlimited_targets": target_name}
"""The lists whose impossible names get only a warning, because a release has accepted them. Each
function raises InvalidError."""


def _are_different(values: Sequence[object]) -> bool:
    return len(set(values)) == len(values)


def conflicts(config: Config) -> Iterator[tuple[tuple[str, str], str]]:
    """Yields each pair of settings whose values conflict, with a correction."""
    if config.timeouts.dead_after_s < 2 * config.timeouts.heartbeat_s:
        yield (
            ("timeouts.dead_after_s", "timeouts.heartbeat_s"),
            "write a dead_after_s that is at least twice heartbeat_s: one heartbeat may be late",
        )
    if config.state_path.is_relative_to(config.runtime_path):
        yield (
            ("state_dir", "runtime_dir"),
            "write a state_dir outside runtime_dir, which may be emptied at a reboot",
        )
