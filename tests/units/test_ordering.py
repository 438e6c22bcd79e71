"""The order in which the units stop at shutdown, which is the reverse of their start order."""

from itertools import pairwise

import pytest

from tests.units.unit_fixtures import UNITS


def listed(unit: str, key: str) -> set[str]:
    lines = (line.partition("=") for line in (UNITS / unit).read_text().splitlines())
    return {name for found, _, names in lines if found == key for name in names.split()}


def test_export_servers_stop_after_the_volumes_that_use_them() -> None:
    """Layout mirror and clones reach the head's own disks through its export server."""
    stops = ("vastsky-attach@.service", "vastskyd.service", "vastsky-let-go.service")
    for first, second in pairwise(stops):
        assert second in listed(first, "After") or first in listed(second, "Before")
    assert {"stop", "vastsky-export@*.service"} <= listed(stops[-1], "ExecStopPost")
    assert "network.target" in listed(stops[-1], "After")


def test_an_export_server_can_start_during_a_shutdown() -> None:
    """A start job waits for the stop job of any unit with which it is ordered."""
    unit = "vastsky-export@.service"
    assert listed(unit, "DefaultDependencies") == {"no"}
    assert listed(unit, "Slice") == {"system.slice"}
    relations = ("After", "Before", "Conflicts", "Requires", "Wants", "PrivateTmp")
    assert not [key for key in relations if listed(unit, key)]


def test_nothing_delays_the_stop_of_a_floating_address() -> None:
    """A unit stops only after those ordered after it, which may wait for held I/O."""
    address = "vastsky-address@%i.service"
    assert not listed("vastsky-address@.service", "Before")
    assert not [path for path in UNITS.iterdir() if address in listed(path.name, "After")]


def test_the_address_waits_for_no_other_unit_during_the_grace_period() -> None:
    awaited = {each for each in listed("vastsky-address@.service", "After") if "@" in each}
    others = {f"vastsky-{each}@%i.service" for each in ("nfs", "gateway", "index")}
    assert awaited - listed("vastsky-nfs@.service", "After") == others  # a store has no NFS


@pytest.mark.parametrize("step", ["nfs", "smb", "tickle"])
def test_a_server_waits_for_its_mount_and_namespace(step: str) -> None:
    """vastskyd starts them all in one transaction."""
    for key in ("After", "BindsTo"):
        needed = listed(f"vastsky-{step}@.service", key)
        assert {"vastsky-mount@%i.service", "vastsky-net@%i.service"} <= needed


@pytest.mark.parametrize("step", ["mount", "net", "address"])
def test_a_served_volume_stops_before_vastskyd_but_never_delays_its_start(step: str) -> None:
    """A start job waits for the stop jobs of the units that are ordered directly after it
    (job_compare in systemd's job.c). An unmount may in turn wait for vastskyd to release I/O."""
    after = listed(f"vastsky-{step}@.service", "After")
    assert "vastskyd.service" not in after
    assert after & listed("vastskyd.service", "Before") & listed("vastskyd.service", "Wants")


def test_etcd_stops_after_vastskyd_but_never_delays_its_start() -> None:
    assert listed("vastsky-etcd.service", "Before") == {"vastsky-let-go.service"}
    assert listed("vastsky-etcd.service", "Type") == {"exec"}


def test_nothing_delays_the_notice_of_a_shutdown() -> None:
    """A target is ordered after the units that it wants. Restarting vastskyd starts those that it
    wants, which covers an upgrade."""
    unit = "vastsky-shutdown.service"
    assert unit in listed("vastskyd.service", "Wants")
    assert listed(unit, "After") == {"vastskyd.service"}
    assert not any(listed(unit, key) for key in ("Before", "WantedBy", "PartOf", "Requires"))
    assert not [path for path in UNITS.iterdir() if unit in listed(path.name, "After")]
