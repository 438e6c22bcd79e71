"""Compares the ids of a service's accounts between two heads."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from vastskyd.model.cluster.serving import Serving
from vastskyd.model.state.needs import Account


class Mismatch(NamedTuple):
    name: str
    is_user: bool
    present: int
    """The id on the volume's head."""
    other: int


def mismatches(
    serving: Serving, present: Sequence[Account], other: Sequence[Account]
) -> Iterator[Mismatch]:
    """Yields the accounts of the units that would not own their files on the other head."""
    owners = [_owner(serving, each) for each in (present, other)]
    if serving.owner and None in owners:
        return  # it is missing, or the head has yet to look it up
    theirs = _ids(serving, other)
    for (name, is_user), own in _ids(serving, present).items():
        after = _after_move(own, *(_id(each, is_user=is_user) if each else 0 for each in owners))
        if theirs.get((name, is_user), after) != after:
            yield Mismatch(name, is_user, own, theirs[name, is_user])


def owner_differs(serving: Serving, heads: Iterable[Sequence[Account]]) -> bool:
    """Returns whether the owner has other ids on some of the heads."""
    owners = filter(None, (_owner(serving, each) for each in heads))
    return len({(each.uid, each.gid) for each in owners}) > 1


def lacks_map(
    serving: Serving,
    own: Sequence[Account],
    present: Sequence[Account],
    standby_heads: Iterable[Sequence[Account]],
) -> bool:
    """Returns whether a head may need to map the owner's ids, but cannot. Only the volume records
    its files' ids. They can be those of any head, also of a former one if the present head maps."""
    if (owner := _owner(serving, own)) is None or owner.can_map or owner.uid == 0:
        return False
    serving_owner = _owner(serving, present)
    may_be_mapped = serving_owner is not None and serving_owner.can_map
    return may_be_mapped or owner_differs(serving, (own, present, *standby_heads))


def _owner(serving: Serving, accounts: Sequence[Account]) -> Account | None:
    return next((each for each in accounts if each.name == serving.owner and not each.unit), None)


def _ids(serving: Serving, accounts: Sequence[Account]) -> dict[tuple[str, bool], int]:
    used = ((each, each.uid is not None) for each in accounts if each.unit in serving.units)
    return {(each.name, is_user): _id(each, is_user=is_user) for each, is_user in used}


def _id(account: Account, *, is_user: bool) -> int:
    return (account.uid or 0) if is_user else account.gid


def _after_move(number: int, owner_before: int, owner_after: int) -> int:
    """Returns the id that a file shows. A head exchanges the owner's two ids, unless one is root's
    (services/owners.py)."""
    if not (owner_before and owner_after):
        return number
    return {owner_before: owner_after, owner_after: owner_before}.get(number, number)
