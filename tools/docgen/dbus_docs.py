"""Describes methods, arguments and properties for the D-Bus XML and the manual page."""

from collections.abc import Iterator

from tools.docgen.record_docs import docs_of
from vastskyd.dbus.interface_types import SILENT, TAG, Interface, Method, Property
from vastskyd.dbus.variants import members

# Return values and signal arguments that are not records.
RESULTS = {
    "error": "The name of the error, as in the property Error; empty if the job succeeded.",
    "hint": "What to do about the error, as in the property Hint.",
    "job": "The job's object path; `/` for a dry run.",
    "serial": "The serial number of the call's message.",
    "lines": "The commands and comments of the script, without line breaks.",
    "message": "A human-readable message, as in the property Message.",
    "next": "The token of the next page; empty after the last one.",
    "object": "The object's path.",
    "revision": "A number that changes whenever the cluster state changes; 0 if the manager does"
    " not report it.",
    "success": "Whether the job succeeded.",
    "tag": "The value of the call's option.",
    "token": "The secret that JoinCluster takes.",
}


def argument_text(method: Method, name: str) -> str:
    """Returns the description of a method's argument or option, from its request field."""
    if name == SILENT:
        return "Never prompt for a password."
    if name == TAG:
        return "A text that the signal Tagged repeats, for clients that cannot see serial numbers."
    field = members(method.request)[name].name
    texts = docs_of(method.request).members
    if field not in texts:
        raise LookupError(f"{method.request.__name__}.{field} needs a description string below it")
    return texts[field]


def method_rules(method: Method) -> Iterator[str]:
    """Yields sentences about the method's specific errors and its polkit action."""
    if method.raises:
        yield f"Errors: {', '.join(error.code for error in method.raises)}."
    if method.needs_root:
        yield "Only root may call it."
    if method.action is not None:
        options = " or ".join(method.destroys)
        actions = " and ".join(each.id for each in method.destroying_actions)
        unless = f", with {options} {actions}" if options else ""
        yield f"polkit: {method.action.id}{unless}."


def property_text(interface: Interface, prop: Property) -> str:
    """Returns a property's description, which defaults to that of the member it exposes."""
    if prop.description:
        return prop.description
    return docs_of(interface.record).members[members(interface.record)[prop.member].name]
