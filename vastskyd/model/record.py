"""Defines the base of all records: values that are stored or sent between hosts."""

from typing import Annotated, dataclass_transform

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
    missing ones. A new field therefore needs a default, and a default never changes.
    """


class SparseRecord(Record, omit_defaults=True):
    """A record whose encoding omits fields with default values.

    Records in `--json` output are not sparse, so that scripts always find every field.
    """
