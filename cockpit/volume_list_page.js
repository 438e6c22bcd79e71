// The Volumes page. The manager filters, sorts and pages the list, which may be very long.

import * as api from "./api.js";
import { BULK_ACTIONS, openBulkDialog } from "./bulk_dialogs.js";
import { badge, button, card, filterTabs, hostLink, link, note, pager, time, volumeLink } from "./components.js";
import { withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format, number, size } from "./format.js";
import { attachmentState, volumeHealth } from "./labels.js";
import { redundancyText } from "./layouts.js";
import { searchBar } from "./search.js";
import { table } from "./table.js";
import * as dialogs from "./volume_dialogs.js";

const _ = cockpit.gettext;

const PATH = ["volumes"];

export const attachedTo = volume => volume.origin?.backup ? _("Standby volume") :
    volume.head && [hostLink(volume.head), attachmentState(volume) && note(" ", attachmentState(volume))];

/** `sort` is the manager's name for the order. */
export const VOLUME_COLUMNS = [
    {
        title: _("Name"), sort: "name",
        cell: volume => [
            volumeLink(volume.name), volume.thin && note(" ", _("thin")), volume.initiators.length > 0 && note(" iSCSI"),
            volume.service?.kind === "share" && note(" ", _("share")),
            volume.service?.kind === "store" && note(" ", _("object store")),
        ],
    },
    { title: _("Health"), sort: "health", cell: volume => badge(volumeHealth(volume)) },
    { title: _("Size"), sort: "size", numeric: true, cell: volume => size(volume.size_bytes) },
    { title: _("Redundancy"), sort: "copies", cell: redundancyText },
    { title: _("Attached to"), sort: "head", cell: attachedTo },
    { title: _("Created"), sort: "created", cell: volume => volume.created > 0 && time(volume.created) },
];

// The ids of the selected volumes. It never includes a volume that is not visible.
const selection = new Set();

export function load(options) {
    const isKnown = VOLUME_COLUMNS.some(column => column.sort === options.sort);
    return api.volumes({ ...options, sort: isKnown ? options.sort : "" });
}

export function leave() {
    selection.clear();
}

export function view({ volumes, next, counts, sorted }, options) {
    for (const id of selection) {
        if (!volumes.some(volume => volume.id === id))
            selection.delete(id);
    }
    const isFiltered = options.match || options.show || options.head || options.after;
    return card(_("Volumes"), { actions: button(_("Create volume"), withErrorReport(dialogs.create), { kind: "primary" }) },
        counts && filters(options, counts),
        counts && options.head && h("p", { class: "note", key: "head" },
            format(_("Showing the volumes that are attached to $0."), options.head), " ",
            link(PATH, { ...options, after: "", head: "" }, _("Show all"))),
        volumes.length === 0
            ? h("p", null, isFiltered ? _("No matching volumes.") : _("No volumes yet."))
            : [
                bulkActions(volumes.filter(volume => selection.has(volume.id))),
                table({
                    label: _("Volumes"), columns: VOLUME_COLUMNS, rows: volumes, key: volume => volume.id, selection,
                    sorting: sorted ? { sort: options.sort, descending: options.order === "descending" } : {},
                    onSort: ({ sort, descending }) => cockpit.location.go(
                        PATH, api.compact({ ...options, after: "", sort, order: descending && "descending" })),
                }),
            ],
        sorted === false && h("p", { class: "note" }, _("Upgrade vastskyd on the manager to sort this list.")),
        pager(PATH, options, next));
}

function filters(options, counts) {
    const tabs = [
        ["", _("All"), counts.all], ["unhealthy", _("Unhealthy"), counts.unwell],
        ["attached", _("Attached"), counts.attached], ["detached", _("Detached"), counts.detached],
    ];
    return searchBar(options,
        filterTabs(PATH, options, "show", tabs.map(([show, text, count]) => [show, text, " ", note(number(count))])));
}

function bulkActions(selected) {
    const blocker = selected.length ? _("Does not apply to the selected volumes") : _("Select volumes first");
    return h("div", { class: "toolbar bulk", role: "group", "aria-label": _("Actions on selected volumes"), key: "bulk" },
        note(format(_("$0 selected"), number(selected.length))),
        BULK_ACTIONS.map(action => button(action.text, withErrorReport(() => openBulkDialog(action, selected, selection)), {
            kind: action.dangerous ? "danger" : "", blocker: !selected.some(action.appliesTo) && blocker,
        })));
}
