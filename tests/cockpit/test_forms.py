"""A form that cannot be sent says why, at the field that is wrong."""

import pytest

from tests.cockpit.browser import Browser
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import MORE, create
from tests.cockpit.scripted_cluster import ScriptedCluster
from vastskyd.simulator.live.host import SimulatedHost

pytestmark = pytest.mark.long

EMPTY = "Fill in this field."
_FOCUSED = """
    const field = document.activeElement;
    const reason = document.getElementById(field.getAttribute("aria-describedby"));
    const isSeen = each => {
        const box = each.getBoundingClientRect();
        return each.contains(document.elementFromPoint(box.x + 5, box.y + box.height / 2));
    };
    return field.ariaInvalid === "true" && field.labels[0].textContent.includes(args[0]) &&
        reason.textContent.includes(args[1]) && [field, field.labels[0], reason].every(isSeen);
"""


def submit(page: Browser, label: str, reason: str) -> None:
    """Submits the form, which must bring this field into view, with the focus and the reason."""
    page.find("[type=submit]:enabled").click()
    page.wait(f"{label} says {reason!r}", _FOCUSED, label, reason)


def cancel(page: Browser) -> None:
    page.click("Cancel")
    page.await_closed_dialog()


def test_the_first_wrong_field_is_shown(host: SimulatedHost, show: Show) -> None:
    host.do(create("web"))
    page = show(host).go("volumes")
    page.resize(1280, 600)
    page.click("Create volume")
    page.fill("Size", "20M")
    page.shows("The volume fits.")
    page.texts("dialog .invalid", [])
    submit(page, "Name", EMPTY)
    page.hides("The volume fits.")
    page.fill("Name", "a" * 65)
    submit(page, "Name", "Use at most 64 characters. This has 65.")
    page.fill("Name", "web")
    page.find("[role=alert]")
    submit(page, "Name", "volume web already")
    page.fill("Name", "other")
    page.fill("Size", " ")
    submit(page, "Size", EMPTY)
    page.fill("Size", "20M")
    page.press("Enter")
    page.shows("Volume other created", "Not attached")

    page.click(*MORE)
    page.click("Rename")
    submit(page, "New name", "Enter another name.")
    cancel(page)
    page.click("Change redundancy")
    page.click("Change")
    page.find("[role=alert]:focus", "Nothing has been changed.")
    cancel(page)
    page.click("Delete")
    page.find("dialog .planned", "Delete volume other")
    page.fill("to confirm", "othe")
    submit(page, "to confirm", "Type exactly other.")


def test_fields_that_depend_on_each_other(show: Show) -> None:
    page = show(ScriptedCluster()).go("shares")
    page.click("Create share")
    for label, text in (("Name", "docs"), ("Size", "1G"), ("Floating IP", "192.0.2.9/24")):
        submit(page, label, EMPTY)
        page.fill(label, text)
    submit(page, "NFS client networks", "or select Serve over SMB")
    page.click("Serve over SMB", css="label")
    page.texts("dialog .invalid", [])
    cancel(page)

    page.click("data", css="th a")
    page.click("Add user")
    page.fill("User name", "alice")
    page.fill("Password", "secret")
    page.fill("Repeat the password", "secre")
    page.texts("dialog .invalid", [])
    submit(page, "Repeat the password", "The passwords differ.")


def test_no_form_is_sent_without_its_required_input(show: Show) -> None:
    page = show(ScriptedCluster()).go()
    forms = {
        "backups": {"Add target": "Name", "Add schedule": "Volume", "Back up now": "Volume"},
        "backups/nas": {"Restore": "Name of the new volume"},
        "objects": {"Create object store": "Name"},
        "objects/media": {"Add key": "Name", "Add set": "Size", "Locate an object": "Bucket"},
        "volumes/data": {"Grow": "New size", "Clone": "Name of the clone"},
    }
    for place, labels in forms.items():
        page.run("location.hash = arguments[0]", f"/{place}")
        for button, label in labels.items():
            page.click(button)
            submit(page, label, EMPTY)
            cancel(page)
