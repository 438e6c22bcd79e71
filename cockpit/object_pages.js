// The Object stores page, and the page of one store.

import * as api from "./api.js";
import {
    badge, banner, button, card, hostLink, link, message, note, pager, properties, rowButton, time,
    volumeLink,
} from "./components.js";
import { withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { eventsCard, loadRecentEvents } from "./events_page.js";
import { format, number, size, timestamp } from "./format.js";
import { jobsCard } from "./job_list.js";
import { storePartState, storeState } from "./labels.js";
import * as access from "./object_access_dialogs.js";
import * as dialogs from "./object_dialogs.js";
import { failOverButton } from "./service_moves.js";
import { redraw } from "./store.js";
import { pageSortNote, sortedTable, table } from "./table.js";

const _ = cockpit.gettext;

export const storeLink = (name, text = null) => link(["objects", name], {}, text ?? name);

const stateCell = (state, text) => h("div", null, badge(state), text && h("div", { class: "note" }, message(text)));

const COLUMNS = [
    { title: _("Name"), sortBy: store => store.name, cell: store => storeLink(store.name) },
    { title: _("State"), sortBy: store => storeState(store)[0], cell: store => stateCell(storeState(store), store.message) },
    { title: _("Endpoint"), sortBy: store => store.endpoint, cell: store => store.endpoint },
    { title: _("Size"), numeric: true, sortBy: store => store.size_bytes, cell: store => size(store.size_bytes) },
    { title: _("Sets"), numeric: true, sortBy: store => store.sets.length, cell: store => number(store.sets.length) },
    { title: _("Host"), sortBy: store => store.index.head, cell: ({ index }) => index.head && hostLink(index.head) },
];

export const loadList = options => api.objectStores(options.after);

export function viewList({ stores, next }, options) {
    const actions = button(_("Create object store"), withErrorReport(dialogs.create), { kind: "primary" });
    return card(_("Object stores"), { actions },
        stores.length === 0
            ? h("p", null, _("No object stores yet. A store serves S3 from replicated volumes, at an address that fails over."))
            : sortedTable({ label: _("Object stores"), columns: COLUMNS, rows: stores, key: store => store.id }),
        pageSortNote(options, next),
        pager(["objects"], options, next));
}

// The counters of the open store. The page does not wait for them, because a head may not answer.
let counters = { id: "", parts: [], busy: false };

async function readCounters(id) {
    if (counters.id !== id)
        counters = { id, parts: [], busy: false };
    const state = counters;
    if (state.busy)
        return;
    state.busy = true;
    state.parts = await api.objectStoreStatistics(id).catch(() => []);
    state.busy = false;
    redraw();
}

export async function loadOne(_options, name) {
    const [store, jobs] = await Promise.all([api.objectStore(name), api.runningJobs()]);
    const volumes = [store.index, ...store.sets].map(part => part.volume_id);
    readCounters(store.id);
    return { store, jobs: jobs.filter(job => volumes.includes(job.subject)), events: await loadRecentEvents(store.id) };
}

export const viewOne = ({ store, jobs, events }) =>
    [summaryCard(store), jobsCard(jobs), keysCard(store), setsCard(store), spreadCard(store), eventsCard(events)];

function summaryCard(store) {
    const [state, kind] = storeState(store);
    const actions = [
        failOverButton(store.index, store.index.volume),
        access.downloadCaButton(store),
        button(_("Settings"), () => dialogs.configure(store)),
        button(_("Delete"), () => dialogs.remove(store), { kind: "danger" }),
    ];
    return card(format(_("Object store $0"), store.name), { key: "store", actions },
        store.message && banner(kind === "good" ? "warning" : kind, state, h("p", null, message(store.message))),
        properties(
            [_("State"), badge([state, kind])],
            [_("Endpoint"), h("code", null, store.endpoint)],
            [_("Floating IP address"), store.address],
            [_("DNS names"), store.dns_names.join(", ")],
            [_("Size"), size(store.size_bytes)],
            [_("Locations per file"), number(store.locations)],
            [_("External index"), store.index_url],
            [_("CA certificate expires"), timestamp(store.ca_expires)]),
        h("details", null, h("summary", null, _("CA certificate")), h("pre", null, store.ca_certificate)));
}

function keysCard(store) {
    const columns = [
        { title: _("Name"), sortBy: key => key.name, cell: key => key.name },
        { title: _("ID"), cell: key => h("code", null, key.key_id) },
        { title: _("Access"), cell: key => key.append_only ? _("Append only") : key.read_only ? _("Read only") : _("Read and write") },
        { title: _("Buckets"), cell: key => key.buckets.join(", ") || note(_("All")) },
        { title: _("Created"), sortBy: key => key.created, cell: key => time(key.created) },
        {
            title: "",
            cell: key => h("div", { class: "actions" },
                rowButton(_("Remove"), key.name, () => access.removeKey(store, key), { kind: "danger" })),
        },
    ];
    const add = button(_("Add key"), () => access.addKey(store), { kind: store.keys.length ? "" : "primary" });
    return card(_("Access keys"), { key: "keys", actions: add }, store.keys.length > 0
        ? sortedTable({ label: _("Access keys"), columns, rows: store.keys, key: key => key.key_id })
        : h("p", null, note(_("S3 clients cannot connect until you add a key."))));
}

function setsCard(store) {
    const sampleOf = part => counters.id === store.id && counters.parts.find(each => each.id === part.id && !each.message);
    const measured = (member, text) => part => sampleOf(part)?.[member] !== undefined && text(sampleOf(part)[member]);
    const free = measured("free_bytes", bytes => format(_("$0 free"), size(bytes)));
    const columns = [
        { title: _("Volume"), cell: part => volumeLink(part.volume) },
        { title: _("State"), cell: part => stateCell(storePartState(part), part.message) },
        {
            title: _("Host"),
            cell: part => h("div", null, part.head && hostLink(part.head),
                store.locations > 1 && part.id > 0 && h("div", { class: "note" }, format(_("Location $0"), part.rack))),
        },
        { title: _("Legs"), numeric: true, cell: part => `${number(part.copies_in_sync)}/${number(part.copies)}` },
        { title: _("Weight"), numeric: true, cell: part => part.id > 0 && number(part.weight) },
        { title: _("Files"), numeric: true, cell: measured("items", number) },
        {
            title: _("Size"), numeric: true,
            cell: part => h("div", null, size(part.size_bytes), h("div", { class: "note" }, free(part))),
        },
        { title: "", cell: part => h("div", { class: "actions" }, failOverButton(part, part.volume), part.id > 0 && setActions(store, part)) },
    ];
    const actions = [
        button(_("Locate an object"), () => access.locate(store)),
        button(_("Add set"), withErrorReport(() => dialogs.addSet(store))),
    ];
    return card(_("Index and sets"), { key: "sets", actions },
        table({ label: _("Index and sets"), columns, rows: [store.index, ...store.sets], key: part => part.volume_id }),
        h("p", { class: "note" }, _("Growth, failover, snapshots and backups are on each volume's page.")));
}

const setActions = (store, set) => [
    rowButton(_("Weight"), set.volume, () => dialogs.setWeight(store, set)),
    !set.draining && rowButton(_("Remove"), set.volume, () => dialogs.removeSet(store, set),
        { kind: "danger", needs: dialogs.storeRequest(store, "RemoveStoreSet", "x", [set.id]) }),
];

function spreadCard(store) {
    const { spread } = store;
    const actions = [
        button(spread ? _("Change") : _("Set up"), () => access.configureSpread(store)),
        spread && button(_("Turn off"), () => access.stopSpread(store), { kind: "danger" }),
    ];
    return card(_("SpreadOSD API"), { key: "spread", actions }, !spread
        ? h("p", { class: "note" }, _("Off. It serves one bucket to SpreadOSD clients, without authentication."))
        : properties(
            [_("Bucket"), spread.bucket],
            [_("Client networks"), spread.networks.join(", ")],
            [_("Access"), spread.read_only || spread.at_time || spread.at_name ? _("Read only") : _("Read and write")],
            [_("Version"), spread.at_time ? timestamp(spread.at_time) : spread.at_name],
            ["MessagePack-RPC", h("code", null, spread.rpc_address)],
            ["HTTP", h("code", null, spread.http_url)]));
}
