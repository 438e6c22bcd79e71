"""Describes the records that hosts store and exchange."""

import pkgutil
from importlib import import_module

import vastskyd.model
import vastskyd.peers.join_token
import vastskyd.peers.messages
from vastskyd.model.record import Record


def kinds() -> list[type[Record]]:
    for module in pkgutil.walk_packages(vastskyd.model.__path__, "vastskyd.model."):
        import_module(module.name)
    return sorted(_subclasses(Record), key=lambda kind: kind.__name__)


def _subclasses(base: type[Record]) -> set[type[Record]]:
    packages = ("vastskyd.model.", "vastskyd.peers.")
    found = {kind for kind in base.__subclasses__() if kind.__module__.startswith(packages)}
    return found.union(*map(_subclasses, found))


def members() -> dict[str, tuple[str, ...]]:
    return {kind.__name__: kind.__struct_encode_fields__ for kind in kinds()}
