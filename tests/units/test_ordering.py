"""The order in which the units stop at shutdown, which is the reverse of their start order."""

from itertools import pairwise

from tests.units.test_sandbox import UNITS


def listed(unit: str, key: str) -> set[str]:
    lines = (line.partition("=") for line in (UNITS / unit).read_text().splitlines())
    return {name for found, _, names in lines if found == key for name in names.split()}


def test_export_servers_stop_after_the_volumes_that_use_them() -> None:
    """Layout mirror and clones reach the head's own disks through its export server."""
    stops = (
        "vastsky-attach@.service",
        "vastskyd.service",
        "vastsky-let-go.service",
        "vastsky-export@.service",
    )
    for first, second in pairwise(stops):
        assert second in listed(first, "After") or first in listed(second, "Before")


def test_nothing_delays_the_stop_of_a_floating_address() -> None:
    """A unit stops only after those ordered after it, which may wait for held I/O."""
    address = "vastsky-address@%i.service"
    assert not listed("vastsky-address@.service", "Before")
    assert not [path for path in UNITS.iterdir() if address in listed(path.name, "After")]
