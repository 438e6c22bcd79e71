"""Defines the base of all records: values that are stored or sent between hosts."""

from collections.abc import Mapping
from typing import Annotated, ClassVar, dataclass_transform

import msgspec

# Time fields use one of these two types, which have different D-Bus signatures.
PointInTime = Annotated[float, msgspec.Meta(description="seconds since 1970")]
Duration = Annotated[float, msgspec.Meta(description="seconds")]


@dataclass_transform(
    frozen_default=True, kw_only_default=True, field_specifiers=(msgspec.field,)
)  # tells mypy how msgspec treats subclasses
class Record(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base of everything that is stored or sent between hosts.

    Different releases interoperate: a reader ignores unknown fields and uses the defaults of
    missing ones. A new field therefore needs a default, and a default never changes. `ADDED` maps
    each new field to the level (model/protocol/levels.py) that introduced it. A request is sent to
    an older peer without its `ADVISORY` fields, instead of being refused.
    """

    ADDED: ClassVar[Mapping[str, int]] = {}
    ADVISORY: ClassVar[frozenset[str]] = frozenset()


class SparseRecord(Record, omit_defaults=True):
    """A record whose encoding omits fields with default values.

    Records in `--json` output are not sparse, so that scripts always find every field.
    """
