"""Finds the reasons why legs cannot be placed that more free space would not remove."""

from collections.abc import Callable, Iterable

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.placement import FreeSpace
from vastskyd.manager.state.space.sector_sizes import allowed_sizes, can_hold, class_choices
from vastskyd.model.cluster.records import FailureDomain, Leg, Volume


def host_shortage(
    context: PlanningContext,
    volume: Volume,
    count: int,
    beside: Iterable[Leg] = (),
    domain: FailureDomain | None = None,
) -> str:
    """Returns why `count` new legs would not fit `beside` these even on empty disks, or ""."""
    domain = domain or context.failure_domain
    taken = {each.domain(domain) for each in context.locations(leg.extent for leg in beside)}
    sizes = allowed_sizes(context, volume)
    needs: dict[str, Callable[[FreeSpace], bool]] = {
        "": lambda space: space.location.domain(domain) not in taken,
        f" with disk class {volume.disk_class}": lambda s: s.location.is_in(volume.disk_class),
        f" with sectors of {sizes[0]} bytes": lambda s: s.location.sector_bytes in sizes,
        " with support for the volume's features": lambda s: can_hold(context, s, volume),
    }
    what = "other " * bool(taken) + ("storage host" if domain is FailureDomain.HOST else "drive")
    checks = []
    for need, check in needs.items():
        checks.append(check)
        found = set()
        for space in context.free_spaces():
            if all(each(space) for each in checks):
                found.add(space.location.domain(domain))
            if len(found) >= count:
                break
        else:
            if not found:
                return f"no {what}{need} is available"
            verb = "is" if len(found) == 1 else "are"
            return f"{count} {what}s{need} are needed, and only {len(found)} {verb} available"
    return ""


def replacement_shortage(context: PlanningContext, volume: Volume, kept: Iterable[Leg]) -> str:
    """Like `host_shortage` for a leg that replaces another. It may leave the volume's class."""
    return host_shortage(context, class_choices(volume)[-1], 1, kept)
