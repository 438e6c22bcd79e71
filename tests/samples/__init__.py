"""Loads the samples of earlier releases: see README.md."""

import json
from pathlib import Path
from typing import Any

import pytest

from tools.releases import history

SAMPLES = Path(__file__).parent


def sample(version: str, name: str) -> Any:
    return json.loads((SAMPLES / version / f"{name}.json").read_text())


def require_history(version: str) -> None:
    """Skips the test if the release's source is unavailable."""
    try:
        history.source_tree(version)
    except history.NoHistoryError as error:
        pytest.skip(str(error))
