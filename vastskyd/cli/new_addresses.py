"""Asks a person before a volume gets an address for which another machine answers."""

from collections.abc import Callable

import click
from msgspec.structs import replace

from vastskyd.cli.output.text import interactive, say
from vastskyd.model.api.new_addresses import WITH_ADDRESS
from vastskyd.model.errors import AddressInUseError
from vastskyd.model.record import Record


def send_confirmed(send: Callable[[Record], Record], request: Record) -> Record:
    """Returns the answer. Scripts and dry runs get the manager's warning instead of a question."""
    if not isinstance(request, WITH_ADDRESS) or not request.address or request.dry_run:
        return send(request)
    if interactive():
        try:
            return send(replace(request, check_address=True))
        except AddressInUseError as error:
            say(error.message, err=True)
            say(f"hint: {error.hint}", err=True)
            click.confirm("Use the address anyway?", abort=True, err=True)
    return send(request)
