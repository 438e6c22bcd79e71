"""Classifies the messages of running jobs. Records take only plain strings: convert with `str`."""


class Copying(str):
    """The job's own legs are being filled."""


class Waiting(str):
    """The job waits for a step that should follow soon, and has no rate meanwhile."""


class Obstacle(Waiting):
    """The cause may last until a host, a disk, an administrator or another job removes it, so the
    job does not count as stalled. Simulations fail if a job waits long with any other message."""


class Lack(Obstacle):
    """A host, a disk or space is missing now, of which a dry run warns."""


class Outage(Lack):
    """A host is unreachable or a disk is out of service, and may return."""


def joined(*parts: str, by: str = "") -> str:
    """Joins the parts into a message of the most serious class among them."""
    kinds = {type(each) for each in parts if each}
    by_severity = (Lack, Outage, Obstacle, Waiting)
    return next((each for each in by_severity if each in kinds), str)(by.join(parts))
