"""Rendering, robustness and accessibility of the pages, against a scripted cluster."""

import msgspec
import pytest

from tests.cockpit.browser import Browser
from tests.cockpit.conftest import Show
from tests.cockpit.flow_fixtures import ACCESS, MORE
from tests.cockpit.scripted_cluster import MOUNTED, ScriptedCluster, many
from tests.dbus.fake_cluster import job
from vastskyd.model.api.requests import DetachVolume, ListVolumes
from vastskyd.model.api.views import KeptLegView, Problem
from vastskyd.model.cluster.events import Event, Severity
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.lost_ranges import LostPlace, LostRange
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.record import Record
from vastskyd.model.units import GIB

HOSTILE = "<img src=x onerror=pwned=1>\"'`$0 $1&amp;\0\x1b[31m\u202eend" + "long" * 100
SHOWN = "<img src=x onerror=pwned=1>"
# Members that the page interprets, rather than displays.
ENUMS = {"state", "health", "kind", "severity", "condition", "attachment", "layout", "transport"}
PAGES = ("", "volumes", "disks", "hosts", "jobs", "events")
DETAIL_PAGES = ("volumes/data", "disks/d1", "hosts/m1")
SERVICE_PAGES = ("services", "shares", "objects", "backups")
SERVICE_DETAILS = ("shares/data", "objects/media", "backups/nas", "volumes/db")


def poisoned(value: object, name: str = "") -> object:
    """Returns the value with HOSTILE appended to every string."""
    if isinstance(value, tuple):
        return tuple(poisoned(each, name) for each in value)
    if isinstance(value, Record):
        members = {each: getattr(value, each) for each in value.__struct_fields__}
        changed = {each: poisoned(member, each) for each, member in members.items()}
        return msgspec.structs.replace(value, **changed)
    if type(value) is str and value and name not in ENUMS:
        return f"{value}{HOSTILE}"
    return value


@pytest.mark.parametrize(
    ("pages", "details"),
    [(PAGES, DETAIL_PAGES), pytest.param(SERVICE_PAGES, SERVICE_DETAILS, marks=pytest.mark.long)],
    ids=["cluster", "services"],
)
def test_hostile_text_is_escaped_and_does_not_overflow(
    show: Show, pages: tuple[str, ...], details: tuple[str, ...]
) -> None:
    cluster = ScriptedCluster()
    if pages == SERVICE_PAGES:
        cluster.volumes = (MOUNTED,)
        cluster.shares = (msgspec.structs.replace(cluster.shares[0], message="smbd has failed"),)
    lists = ("nodes", "disks", "volumes", "jobs", "events", "shares", "targets", "backups")
    for name in ("status", "view", "stores", *lists):
        setattr(cluster, name, poisoned(getattr(cluster, name)))
    shown = show(cluster)
    page = shown.go()
    for width in (360, 900):
        page.resize(width)
        for place in (*pages, *details):
            if place in details:
                page.click("", css=f"nav a[href='#/{place.partition('/')[0]}']")
                page.click(SHOWN, css="main th a")
                page.find("main dl")
                page.hides("Reading the backups")
            else:
                page.run("location.hash = arguments[0]", f"/{place}")
            page.find(f"nav a[href='#/{place.partition('/')[0]}'][aria-current]")
            page.shows(SHOWN)
            assert page.run("return window.pwned ?? document.images.length") == 0
            assert page.run("return document.documentElement.scrollWidth") <= width, place
            assert page.run(_CUT_OFF) == [], place


# Elements whose content overflows, except those for screen readers only.
_CUT_OFF = """
    return [...document.querySelectorAll("#page *")].filter(each =>
        each.checkVisibility() && !each.closest(".sr-only, thead, progress") &&
        each.scrollWidth > each.clientWidth + 1 && getComputedStyle(each).display !== "inline"
    ).map(each => each.outerHTML.slice(0, 100));
"""


def test_ten_thousand_volumes_are_paged(show: Show) -> None:
    cluster = ScriptedCluster()
    cluster.volumes = many(10_000)
    page = show(cluster).go("volumes")
    page.shows("v00000", "v00049")
    page.click("Next page")
    page.shows("v00050", "v00099")
    assert len(page.run("return [...document.querySelectorAll('tbody tr')].map(() => 1)")) == 50
    page.click("First page")
    page.shows("v00000")
    asked = [each for each in cluster.received if isinstance(each, ListVolumes)]
    assert {each.limit for each in asked} == {50}


def test_late_job_failure_is_shown_until_dismissed(show: Show) -> None:
    cluster = ScriptedCluster()
    page = show(cluster).go("volumes")
    page.click("Create volume")
    page.click("Thin provisioning", css="label")  # any other volume is refused for lack of space
    page.fill("Name", "web")
    page.fill("Size", "1G")
    page.click("Create")
    page.await_closed_dialog()
    cluster.ended = job(
        state=JobState.FAILED, error_code="NoSpace", message="a disk was lost", hint="enrol `one`"
    )
    page.shows("Creating volume data failed", "disk was lost", "enrol one")
    page.click("Dismiss")
    page.hides("disk was lost")


def test_cancel_job(show: Show) -> None:
    page = show(ScriptedCluster()).go()
    page.click("Cancel: Creating volume data")
    page.shows("The volume is deleted.", "vastskyctl job cancel j1")
    page.click("Cancel job")
    page.hides("Running jobs")


def test_denied_request_suggests_administrative_access(show: Show) -> None:
    page = show(ScriptedCluster(), trusted=frozenset()).go("volumes/data")
    page.click("Detach", css=".card-header button")
    page.shows("root", "Turn on administrative access")


def test_local_state_is_shown_without_a_manager(show: Show) -> None:
    cluster = ScriptedCluster()
    cluster.fault = UnreachableError("m1 does not answer", hint="is it on?")
    cluster.view = msgspec.structs.replace(cluster.view, problems=("the disk of /var is full",))
    page = show(cluster).go()
    page.shows("The manager is unreachable", "m1 does not answer", "is it on?")
    page.shows("disk of /var is full", "Volumes attached to this host", "data")


def test_graphs_show_rates_and_latencies(show: Show) -> None:
    page = show(ScriptedCluster()).go("volumes/data")
    page.texts(".graph strong", ["25.0 MiB/s", "1.5 MiB/s", "200", "30", "1.5 ms", "12.0 ms"])
    # 25 of 32 MiB/s, from the top of an axis of 100 units.
    page.wait("it is plotted", "return document.querySelector('path.read[d*=\" 21.88\"]')")
    sample = {"epoch": 1, "clock_s": 1, "reads": 5, "read_bytes": 5, "read_s": 5}
    sample |= {"writes": 0, "written_bytes": 0, "write_s": 0}
    later = sample | {"clock_s": 2, "reads": 6, "read_s": 1}  # the total time has wrapped around
    rates = "return import('./statistics.js').then(module => module.rates(...arguments))"
    assert page.run(rates, sample, later)["latency"] == [None, None]
    assert page.run(rates, sample, later | {"epoch": 2}) is None
    assert page.run(rates, sample, later | {"reads": 4}) is None


def test_tables_are_sorted_by_value(show: Show) -> None:
    cluster = ScriptedCluster()
    cluster.disks = tuple(
        msgspec.structs.replace(cluster.disks[0], id=name, path=name, size_bytes=size, smart=None)
        for name, size in (("d10", 900 * GIB), ("d2", 2048 * GIB), ("d1", 1000 * GIB))
    )
    page = show(cluster).go("disks")
    for column, order in (("Size", "d10 d1 d2"), ("Size", "d2 d1 d10"), ("Disk", "d1 d2 d10")):
        page.click(column, css="th button")
        page.texts("tbody th", order.split())


def test_refusal_is_refreshed_while_the_dialog_is_open(show: Show) -> None:
    cluster = ScriptedCluster()
    page = show(cluster).go("volumes/data")
    page.click("Detach", css=".card-header button")
    cluster.refusals["v1"] = ConflictError("first reason")
    page.find("[role=alert]", "first reason")
    page.find("[type=submit]").click()
    page.find("[role=alert]:focus")
    assert all(each.dry_run for each in detaches(cluster))
    cluster.refusals["v1"] = ConflictError("second reason")
    page.find("[role=alert]", "second reason")
    cluster.refusals.clear()
    page.texts("[role=alert]", [])


def detaches(cluster: ScriptedCluster) -> list[DetachVolume]:
    return [each for each in cluster.received if isinstance(each, DetachVolume)]


def test_bulk_action_continues_after_a_failure(show: Show) -> None:
    cluster = ScriptedCluster()
    cluster.volumes, cluster.ended = many(3), job(state=JobState.DONE)
    cluster.refusals[cluster.volumes[0].id] = ConflictError("it is mounted")
    page = show(cluster).go("volumes")
    page.click("Select all", css="input")
    page.click("Detach", css=".bulk button")
    page.shows("This would fail for 1 of 3 volumes")
    page.click("Detach")
    page.shows("Failed for 1 of 3 volumes", "v00000: it is mounted", "1 selected")
    sent = [each for each in detaches(cluster) if not each.dry_run]
    assert [each.volume for each in sent] == [each.id for each in cluster.volumes]
    assert len({each.idempotency_key for each in sent}) == 3
    page.click("Close")
    cluster.refusals[cluster.volumes[0].id] = UnreachableError("timed out")
    page.click("Select all", css="input")
    page.click("Detach", css=".bulk button")
    page.click("Detach")
    page.shows("v00000: timed out", "v00002: Not attempted")


def test_pending_snapshot_and_storage_link(show: Show) -> None:
    cluster = ScriptedCluster()
    volume = cluster.volumes[0]
    pending = msgspec.structs.replace(volume.snapshots[1], pending=True)
    cluster.volumes = (msgspec.structs.replace(volume, snapshots=(pending,)),)
    page = show(cluster).go("volumes/data")
    page.find("table[aria-label=Snapshots] td", "Pending")
    page.texts("table[aria-label=Snapshots] td button", ["Delete"])
    redraw = "return import('./store.js').then(module => module.redraw())"
    page.run(f"delete cockpit.manifests.storage; {redraw}")
    page.shows("cockpit-storaged")
    page.hides("Open Storage")
    page.run(f"cockpit.manifests.storage = {{}}; {redraw}")
    page.shows("Open Storage")


def test_events_are_grouped_by_cause(show: Show) -> None:
    segments = 300
    log = [
        (0, "leg-lost", "v1", "before its cause, on h2:/dev/a"),
        (3, "node-unreachable", "h2", "cause one"),
        (4, "disk-missing", "d7", "h20:/dev/a: cause two"),
        *[(5, "leg-lost", "v1", "on h2:/dev/b")] * segments,
        (6, "leg-lost", "v2", "on h20:/dev/a, too"),
        (7, "head-fenced", "v3", "from h2, to h1"),
        (8, "volume-attached", "v3", "attached"),
        (9, "volume-created", "v4", "unrelated"),
        (600, "leg-replaced", "v1", "on h1:/dev/a"),
        (601, "leg-replaced", "v2", "on h1:/dev/a"),
        (700, "node-online", "h2", "back"),
        (9000, "leg-lost", "v1", "later error on h2:/dev/b"),
        (9001, "leg-in-sync", "v1", "on h2:/dev/b"),
    ]
    cluster = ScriptedCluster()
    cluster.events = tuple(
        Event(number=number, time_s=1.7e9 + at_s, severity=Severity.INFO, kind=kind,
              subject=subject, message=message)
        for number, (at_s, kind, subject, message) in enumerate(log, 1)
    )  # fmt: skip
    page = show(cluster).go()
    ended = page.run(
        "return new Date(1.7e12 + 7e5).toLocaleDateString('en', { dateStyle: 'medium' })"
    )
    page.texts(".events .text", [
        "later error on h2:/dev/b" + "1 related event",
        "unrelated",
        "h20:/dev/a: cause two" + "2 related events · 1 volume",
        "cause one" + f"{segments + 5} related events · 2 volumes · ended {ended}",
    ])  # fmt: skip
    page.click(f"{segments + 5} related", css="summary")
    page.texts("details .text", [
        f"before its cause, on h2:/dev/a (and {segments} similar)", "on h1:/dev/a",
        "from h2, to h1", "attached", "back",
    ])  # fmt: skip
    cluster.events = cluster.events[:1]  # the manager's database was rebuilt
    page.click("Events")
    page.texts(".events .text", ["before its cause, on h2:/dev/a"])


def test_dialog_is_usable_by_keyboard(show: Show) -> None:
    page = show(ScriptedCluster()).go("volumes")
    page.find("button", "Create volume")
    focus = "return document.activeElement.textContent || document.activeElement.id"
    _tab_to(page, "Create volume")
    page.press("Enter")
    page.wait("the first field has the focus", "return document.activeElement.id === 'field-name'")
    page.press(*"data", "Tab", *"1G", "Tab", "Tab", "Tab", "Space")
    assert page.run("return document.querySelector('#field-thin').checked") is True
    for _ in range(12):
        page.press("Tab")
        assert page.run("return document.activeElement.closest('dialog') !== null") or (
            page.run(focus).strip() != "Overview"
        )
    page.press("Escape")
    page.await_closed_dialog()
    assert page.run(focus) == "Create volume"


def _tab_to(page: Browser, text: str) -> None:
    for _ in range(30):
        page.press("Tab")
        if page.run("return document.activeElement.textContent") == text:
            outline = "return getComputedStyle(document.activeElement).outlineStyle"
            assert page.run(outline) != "none", "the focus must be visible"
            return
    pytest.fail(f"{text} cannot be reached by keyboard")


# --- screen readers and contrast -----------------------------------------------------------------

_NAMED = {
    "button", "link", "textbox", "searchbox", "combobox", "checkbox", "progressbar", "table",
    "dialog", "region", "heading", "navigation",
}  # fmt: skip

_STRUCTURE = """
    const errors = [];
    const ids = [...document.querySelectorAll("[id]")].map(each => each.id);
    errors.push(...ids.filter((id, index) => ids.indexOf(id) !== index).map(id => `twice: #${id}`));
    for (const name of ["for", "aria-describedby", "aria-labelledby"]) {
        for (const each of document.querySelectorAll(`[${name}]`)) {
            if (!document.getElementById(each.getAttribute(name)))
                errors.push(`${name} leads nowhere: ${each.outerHTML.slice(0, 80)}`);
        }
    }
    for (const name of ["h1", "main"]) {
        if (document.querySelectorAll(name).length !== 1)
            errors.push(`not one ${name}`);
    }
    if (!document.documentElement.lang || !document.title)
        errors.push("no language or title");
    return errors;
"""

# WCAG 2.1, 1.4.3: the contrast of texts, by computed colours.
_CONTRAST = """
    const parse = text => {
        const [r, g, b, a = 1] = text.match(/[\\d.]+/g).map(Number);
        return { rgb: [r, g, b], a };
    };
    const light = rgb => {
        const [r, g, b] = rgb.map(each => each / 255).map(each =>
            each <= 0.03928 ? each / 12.92 : ((each + 0.055) / 1.055) ** 2.4);
        return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const ground = element => {
        for (let each = element; each; each = each.parentElement) {
            const colour = parse(getComputedStyle(each).backgroundColor);
            if (colour.a === 1)
                return colour.rgb;
        }
        return [255, 255, 255];
    };
    const errors = [];
    const scope = document.querySelector("dialog[open]") ?? document.querySelector("#page");
    const walker = document.createTreeWalker(scope, NodeFilter.SHOW_TEXT);
    while (walker.nextNode()) {
        const element = walker.currentNode.parentElement;
        const isSeen = element.checkVisibility() && walker.currentNode.nodeValue.trim();
        if (!isSeen || element.closest(":disabled"))
            continue;
        const style = getComputedStyle(element);
        const [one, other] = [light(parse(style.color).rgb), light(ground(element))];
        const contrast = (Math.max(one, other) + 0.05) / (Math.min(one, other) + 0.05);
        if (contrast < (parseFloat(style.fontSize) >= 24 ? 3 : 4.5))
            errors.push(`${contrast.toFixed(1)}: ${walker.currentNode.nodeValue} (${style.color})`);
    }
    return errors;
"""


def _check_rules(page: Browser, place: str) -> None:
    assert page.run(_STRUCTURE) == [], place
    for scheme in ("dark", "light"):
        page.prefer(scheme)
        page.wait(scheme, "return document.documentElement.matches(args[0])", _SCHEMES[scheme])
        assert page.run(_CONTRAST) == [], (place, scheme)
    nodes = page.devtools("Accessibility.getFullAXTree")["nodes"]
    exposed = [(each["role"]["value"], each.get("name", {}).get("value", "")) for each in nodes
             if not each["ignored"]]  # fmt: skip
    assert [role for role, name in exposed if role in _NAMED and not name.strip()] == [], place
    assert {role for role, _ in exposed} & _NAMED


_SCHEMES = {"dark": ".dark", "light": ":not(.dark)"}


def test_accessibility_rules(show: Show) -> None:
    page = show(ScriptedCluster()).go()
    for place in (*PAGES, "load", "settings", *DETAIL_PAGES):
        page.run("location.hash = arguments[0]", f"/{place}")
        page.find(f"nav a[href='#/{place.partition('/')[0]}'][aria-current]")
        page.find("main h2")
        _check_rules(page, place)
    page.run("location.hash = '/volumes/data'")
    page.click(*MORE)
    page.click(*ACCESS)
    for name in ("Grow", "Standby hosts", "Clone", "Export"):
        page.click(name)
        page.find("dialog h2")
        _check_rules(page, name)
        page.press("Escape")
        page.await_closed_dialog()


@pytest.mark.long
def test_accessibility_rules_of_shares_stores_and_backups(show: Show) -> None:
    cluster = ScriptedCluster()
    cluster.volumes = (MOUNTED,)
    page = show(cluster).go()
    dialogs = {
        "services": ("Set up a service", "Move"),
        "shares": ("Create share",),
        "backups": ("Add target", "Add schedule", "Back up now"),
        "shares/data": ("Settings", "Add user", "Delete"),
        "objects": ("Create object store",),
        "objects/media": ("Add key", "Add set", "Weight", "Locate an object", "Change", "Delete"),
        "backups/nas": ("Restore", "Verify", "Change"),
        "volumes/db": ("Settings",),
    }
    for place, names in dialogs.items():
        page.run("location.hash = arguments[0]", f"/{place}")
        page.find("main button", names[0])
        _check_rules(page, place)
        for name in names:
            page.click(name)
            page.find("dialog h2")
            _check_rules(page, name)
            page.press("Escape")
            page.await_closed_dialog()


def test_a_redundant_volume_shows_its_errors(show: Show) -> None:
    cluster, replace = ScriptedCluster(), msgspec.structs.replace
    error = Problem(kind="new", severity=Severity.ERROR, message="it is odd", hint="ask the owner")
    lost = LostRange(place=LostPlace.VOLUME, snapshot="", offset_bytes=151552, length_bytes=4096)
    kept = KeptLegView(node="s9", disk_path="/dev/old", offset_bytes=0, length_bytes=GIB)
    volume = replace(cluster.volumes[0], health="redundant", head="", device="", attachment=None)
    segments = (replace(volume.segments[0], kept=(kept,)),)
    cluster.volumes = (replace(volume, errors=(error,), lost_ranges=(lost,), segments=segments),)
    page = show(cluster).go(f"volumes/{volume.name}")
    page.shows("Has errors", "the owner", "151552", "s9:/dev/old")
    page.click("Delete")
    page.find("dialog", "is odd")
