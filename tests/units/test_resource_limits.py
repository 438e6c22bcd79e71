"""The units' resource limits suffice for a full host."""

import pytest

from tests.units.unit_fixtures import UNITS
from vastskyd.kernel.call_client import RUNNING_MAX
from vastskyd.transports.nbd import io_threads

SEGMENTS = 30_000  # docs/reference/limits.md
FILES_PER_ARRAY = 2 + 11  # the attributes of a raid6 array with ten legs and a journal


@pytest.mark.parametrize(
    ("unit", "key", "needed"),
    [
        ("vastskyd.service", "TasksMax", RUNNING_MAX),
        ("vastskyd.service", "LimitNOFILE", SEGMENTS * FILES_PER_ARRAY),
        ("vastsky-let-go.service", "TasksMax", RUNNING_MAX),
        ("vastsky-let-go.service", "LimitNOFILE", RUNNING_MAX),
        ("vastsky-export@.service", "TasksMax", (io_threads.SERVER_MAX + 1) * 65),
    ],
)
def test_limit_is_above_what_a_full_host_needs(unit: str, key: str, needed: int) -> None:
    lines = (line.partition("=") for line in (UNITS / unit).read_text().splitlines())
    (value,) = (value for found, _, value in lines if found == key)
    assert float(value) > needed
