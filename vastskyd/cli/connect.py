"""Imports the D-Bus client lazily, so that --help does not load it."""

from typing import TYPE_CHECKING

import click

from vastskyd.cli.outcome import observe

if TYPE_CHECKING:
    from vastskyd.cli.client import Client


def connect(timeout_s: float | None = None) -> "Client":
    """Returns a client for this host's vastskyd, to be used in a `with` statement. `timeout_s`
    limits each request, if it is shorter than the default."""
    from vastskyd.cli.client import CALL_TIMEOUT_S, Client  # noqa: PLC0415

    ask_password = not click.get_current_context().find_root().params["no_ask_password"]
    limit_s = min(timeout_s or CALL_TIMEOUT_S, CALL_TIMEOUT_S)
    return Client(timeout_s=limit_s, ask_password=ask_password, observe=observe)
