"""Locates the packaged systemd units."""

from pathlib import Path

UNITS = Path(__file__).resolve().parents[2] / "units"
