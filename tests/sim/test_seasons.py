"""A few short seasons each time; `python -m tests.sim` has as many as one likes."""

from collections import Counter
from itertools import count
from types import SimpleNamespace

import pytest

from tests.sim import season
from tests.sim.__main__ import main
from tests.sim.season import Mode
from tests.tiers import long_except

HOURS = 1.0


@pytest.mark.parametrize("mode", long_except(list(Mode), Mode.SAFETY, Mode.LIVENESS))
@pytest.mark.parametrize("seed", long_except(range(1, 3), 1))
def test_long_randomized_run(mode: Mode, seed: int) -> None:
    accidents: Counter[str] = Counter()
    try:
        season.run(seed, mode, HOURS, accidents)
    except Exception as error:
        how = f"python -m tests.sim --mode {mode} --hours {HOURS} --only {seed}"
        raise AssertionError(f"{how}: {error}") from error
    assert accidents


def test_same_seed_gives_the_same_run() -> None:
    traces: list[list[str]] = [[], []]
    for trace in traces:
        season.run(5, Mode.SAFETY, 0.3, trace=trace)
    assert traces[0] == traces[1]


def test_what_was_run_is_reported(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    # Each reading of the clock takes a second, so the number of runs does not depend on load.
    monkeypatch.setattr("tests.sim.__main__.time", SimpleNamespace(monotonic=count().__next__))
    monkeypatch.setattr(
        "sys.argv",
        [
            "sim",
            "--seconds",
            "5",
            "--seed",
            "7",
            "--hours",
            "0.2",
            "--jobs",
            "2",
            "--mode",
            "safety",
        ],
    )
    assert main() == 0
    said = capsys.readouterr().out
    assert "seeds 7 to 9" in said
    assert "cluster-hours" in said
    assert ", 0 failed" in said
