"""Random storms: a few seeds each time; `python -m tests.sim` has as many as one likes."""

import pytest

from tests.sim import clone_storm, lossy_storm, served_storm, storm
from tests.sim.__main__ import STORMS
from tests.tiers import long_except, regression_seeds


@pytest.mark.parametrize("seed", long_except(range(1, 21), 1, 2) + regression_seeds(59))
def test_random_faults_converge_without_data_loss(seed: int) -> None:
    try:
        storm.run(seed)
    except Exception as error:
        raise AssertionError(f"seed {seed} (python -m tests.sim --only {seed}): {error}") from error


@pytest.mark.parametrize("seed", long_except(range(1, 13), 1, 2))
def test_losing_the_managers_records_loses_no_data(seed: int) -> None:
    try:
        lossy_storm.run(seed)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode lossy --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize("seed", long_except(range(1, 9), 1) + regression_seeds(119))
def test_clones_match_their_sources(seed: int) -> None:
    try:
        clone_storm.run(seed)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode clones --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize("seed", long_except(range(1, 13), 1))
def test_services_follow_their_volumes(seed: int) -> None:
    try:
        served_storm.run(seed)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode served --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.default_cases("1-parity-storm", "1-parity-power")
@pytest.mark.parametrize("mode", [mode for mode in STORMS if mode.startswith("parity-")])
@pytest.mark.parametrize("seed", range(1, 7))
def test_random_faults_with_parity(mode: str, seed: int) -> None:
    try:
        STORMS[mode](seed, None)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode {mode} --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize(
    "mode", long_except([mode for mode in STORMS if mode.startswith("crypt-")], "crypt-storm")
)
@pytest.mark.parametrize("seed", long_except(range(1, 4), 1) + regression_seeds(27))
def test_random_faults_with_encryption(mode: str, seed: int) -> None:
    try:
        STORMS[mode](seed, None)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode {mode} --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize(
    "mode", long_except([mode for mode in STORMS if mode.startswith("cache-")], "cache-storm")
)
@pytest.mark.parametrize("seed", long_except(range(1, 7), 1))
def test_random_faults_with_write_back(mode: str, seed: int) -> None:
    try:
        STORMS[mode](seed, None)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode {mode} --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize(
    "mode", long_except([mode for mode in STORMS if mode.startswith("shared-")], "shared-storm")
)
@pytest.mark.parametrize("seed", long_except(range(1, 7), 1))
def test_random_faults_with_shared_volumes(mode: str, seed: int) -> None:
    try:
        STORMS[mode](seed, None)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode {mode} --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize(
    "mode", long_except([mode for mode in STORMS if mode.startswith("moving-")], "moving-storm")
)
@pytest.mark.parametrize("seed", long_except(range(1, 7), 1))
def test_random_faults_while_legs_move(mode: str, seed: int) -> None:
    try:
        STORMS[mode](seed, None)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode {mode} --only {seed}): {error}"
        raise AssertionError(said) from error


@pytest.mark.parametrize(
    "mode", long_except([mode for mode in STORMS if mode.startswith("bulk-")], "bulk-storm")
)
@pytest.mark.parametrize("seed", long_except(range(1, 7), 1))
def test_random_faults_with_bulk_commands_and_clock_steps(mode: str, seed: int) -> None:
    try:
        STORMS[mode](seed, None)
    except Exception as error:
        said = f"seed {seed} (python -m tests.sim --mode {mode} --only {seed}): {error}"
        raise AssertionError(said) from error


def test_same_seed_gives_the_same_faults() -> None:
    traces: list[list[str]] = [[], []]
    for trace in traces:
        storm.run(3, trace)
    assert traces[0] == traces[1]
