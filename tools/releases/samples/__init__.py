"""Generates tests/samples. This package runs against the source tree of a release, where `tools`
is that release's, so its modules import each other by relative names."""

import sys
from importlib import import_module
from importlib.util import find_spec
from pkgutil import iter_modules
from types import ModuleType


def import_moved(current: str, former: str) -> ModuleType:
    """Imports a module that had another name in an earlier release."""
    try:
        return import_module(current)
    except ModuleNotFoundError:
        return import_module(former)


def _alias_flat_model() -> None:
    """Release 0.3.0 has no subpackages in `model`: makes today's module names work there."""
    if find_spec("vastskyd.model.api") is not None:
        return
    model = import_module("vastskyd.model")
    for package in ("api", "cluster", "ondisk", "protocol", "state"):
        sys.modules[f"vastskyd.model.{package}"] = model
        for _, name, _ in iter_modules(model.__path__):
            sys.modules[f"vastskyd.model.{package}.{name}"] = import_module(
                f"vastskyd.model.{name}"
            )


_alias_flat_model()
