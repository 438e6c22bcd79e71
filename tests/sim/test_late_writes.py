"""Writes that a disk holds while their connection is given up: they are never done last."""

from tests.sim.fixtures.leg_scenarios import (  # noqa: F401 - pytest collects them here
    test_a_disk_too_slow_for_any_request_does_not_stop_writes_for_ever,
    test_a_write_is_not_overtaken_by_its_first_try,
)
from tests.sim.fixtures.transports import transport  # noqa: F401 - a fixture
