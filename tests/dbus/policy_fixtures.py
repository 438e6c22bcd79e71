"""Reads the packaged polkit actions."""

import re
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]
ACTIONS = PROJECT / "packaging/org.vastsky.vastsky1.policy"


def placeholders(text: str) -> set[str]:
    return set(re.findall(r"\$\(([^)]*)\)", text))
