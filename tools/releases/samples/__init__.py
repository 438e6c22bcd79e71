"""Generates tests/samples. This package runs against the source tree of a release, where `tools`
is that release's, so its modules import each other by relative names."""

from importlib import import_module
from types import ModuleType


def import_moved(current: str, former: str) -> ModuleType:
    """Imports a module that had another name in release 0.3.0."""
    try:
        return import_module(current)
    except ModuleNotFoundError:
        return import_module(former)
