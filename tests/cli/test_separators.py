"""A thousands separator is never silently read as a decimal point."""

import pytest

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import Terminal
from tests.dbus.fake_cluster import FakeCluster


@pytest.mark.parametrize("size", ["2,000 GB", "1,024G", "1 500G", "1'500G", "1.000.000M"])
def test_grouped_size_is_refused(run: Run, size: str) -> None:
    done = run("volume", "create", "new", *size.split())
    assert done.exit_code == 2
    assert "without a separator" in done.stderr


@pytest.mark.parametrize("line", ["volume grow data +1.500G", "node maintain m1 --for 3.600"])
def test_ambiguous_number_is_accepted_only_in_scripts(
    run: Run, cluster: FakeCluster, line: str
) -> None:
    with Terminal(*line.split()) as terminal:
        terminal.read_until("is ambiguous")
        assert (terminal.finish(), cluster.wanted) == (2, [])
    done = run(*line.split())
    assert done.exit_code == 0
    assert "is read as a decimal point" in done.stderr
