"""Asks a person before a volume gets an address that seems to be in use."""

from collections.abc import Callable

import click
from msgspec.structs import replace

from vastskyd.cli.output.text import interactive, say
from vastskyd.model.api.new_addresses import WITH_ADDRESS
from vastskyd.model.errors import AddressInUseError, ConflictError
from vastskyd.model.record import Record


def send_confirmed(send: Callable[[Record], Record], request: Record) -> Record:
    """Returns the answer. Scripts and dry runs get the manager's refusal instead of a question."""
    if not isinstance(request, WITH_ADDRESS) or not request.address or request.dry_run:
        return send(request)
    if not interactive():
        return send(request)
    try:
        return send(replace(request, check_address=True))
    except AddressInUseError as error:
        say(error.message, err=True)
        say(f"hint: {error.hint}", err=True)
        click.confirm("Use the address anyway?", abort=True, err=True)
    try:
        return send(replace(request, force_address=True))
    except ConflictError:  # until all hosts are upgraded, the option is refused and not needed
        return send(request)
