// The Events page, and the event lists of the other pages.

import * as api from "./api.js";
import { card, cockpitLink, filterTabs, icon, link, message, note, pager, time } from "./components.js";
import { h } from "./dom.js";
import { groupEvents, groupsAbout, mergeSimilar } from "./event_groups.js";
import { format, number, timeAgo } from "./format.js";
import { severity } from "./labels.js";
import { matches, searchBar } from "./search.js";
import { redraw } from "./store.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const GROUPS_PER_PAGE = 50;
const GROUPS_PER_CARD = 6;
const SEVERITIES = ["info", "warning", "error"];

// The groups that the user has expanded, by the number of their first event.
const expanded = new Set();

/** Returns the latest groups of events, or those about the object with the id `subject`. */
export async function loadRecentEvents(subject = "") {
    const groups = groupEvents(await api.events());
    return (subject ? groupsAbout(groups, subject) : groups).slice(0, GROUPS_PER_CARD);
}

export const eventsCard = groups => groups.length > 0 &&
    card(_("Recent events"), { key: "events", actions: link(["events"], {}, _("All events")) }, eventList(groups));

export async function load(options) {
    const minimum = SEVERITIES.indexOf(options.severity);
    const events = await api.events();
    // A search lists single events, because a group would hide its matches.
    const found = options.match
        ? events.filter(each => matches(`${each.kind} ${each.message} ${each.message.replace("node ", "host ")}`, options))
            .map(first => ({ first, related: [] })).reverse()
        : groupEvents(events);
    const groups = found.filter(group =>
        worstSeverity(group) >= minimum && group.first.number < (Number(options.after) || Infinity));
    const shown = groups.slice(0, GROUPS_PER_PAGE);
    return { groups: shown, next: groups.length > shown.length ? String(shown.at(-1).first.number) : "" };
}

export function view({ groups, next }, options) {
    return card(_("Events"), { actions: cockpitLink("/system/logs", _("Journal of this host")) },
        searchBar(options, filterTabs(["events"], options, "severity",
            [["", _("All")], ["warning", _("Warnings and errors")], ["error", _("Errors")]])),
        groups.length ? eventList(groups) : h("p", null, _("No events.")),
        pager(["events"], options, next));
}

const worstSeverity = ({ first, related }) => Math.max(...[first, ...related].map(each => SEVERITIES.indexOf(each.severity)));

const eventList = groups => h("ul", { class: "events" }, groups.map(group =>
    eventRow(group.first, SEVERITIES[worstSeverity(group)], group.related.length > 0 && relatedEvents(group))));

function eventRow(event, level, ...details) {
    const [text, kind] = severity(level);
    return h("li", { key: event.number }, icon(kind), h("span", { class: "sr-only" }, text),
        time(event.time), h("div", { class: "text" }, message(event.message), details));
}

function relatedEvents({ first, related, resolution }) {
    const volumes = new Set(related.map(event => event.subject).filter(subject => subject !== first.subject)).size;
    const summary = [
        format(ngettext("$0 related event", "$0 related events", related.length), number(related.length)),
        volumes > 0 && format(ngettext("$0 volume", "$0 volumes", volumes), number(volumes)),
        resolution && format(_("ended $0"), timeAgo(resolution.time)),
    ];
    const ontoggle = ({ target }) => {
        expanded[target.open ? "add" : "delete"](first.number);
        redraw();
    };
    return h("details", { ontoggle, open: expanded.has(first.number) },
        h("summary", null, summary.filter(Boolean).join(" · ")),
        expanded.has(first.number) && h("ul", { class: "events" }, mergeSimilar(related).map(({ event, count }) =>
            eventRow(event, event.severity, count > 1 && note(" ", format(_("(and $0 similar)"), number(count - 1)))))));
}
