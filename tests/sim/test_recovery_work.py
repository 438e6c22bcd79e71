"""The work of a failover, a boot and a mass detach grows about linearly with the volumes."""

import pytest

from tests.sim.fixtures.recovery_costs import Event, cost_of, exponent

EXPONENT_MAX = 1.15
# Per volume: the head's plans, and the devices that it reads.
EXAMINATIONS_MAX, DEVICES_READ_MAX = 25, 80
SHAPES = {"apart": False, "together": True}


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("event", Event)
@pytest.mark.parametrize("volumes", [16, 100])
@pytest.mark.default_cases("16-failover-apart", "16-failover-together", "16-detach-apart")
def test_work_grows_linearly(volumes: int, event: Event, shape: str) -> None:
    few, many = (cost_of(event, n, is_together=SHAPES[shape]) for n in (volumes // 2, volumes))
    assert exponent(few, many, "manager_calls") <= EXPONENT_MAX, (few, many)
    assert many.examinations <= EXAMINATIONS_MAX * volumes, many
    assert many.devices_read <= DEVICES_READ_MAX * volumes, many
    assert exponent(few, many, "last_s") <= EXPONENT_MAX, (few, many)
