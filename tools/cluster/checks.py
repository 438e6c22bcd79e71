"""Assertions for programs that do not run under pytest."""


class CheckError(Exception):
    """The cluster did not behave as required."""


def require(holds: bool, otherwise: str) -> None:
    if not holds:
        raise CheckError(otherwise)
