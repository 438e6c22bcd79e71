// The I/O load of volumes, hosts and disks. It is measured only while a visible page shows it.

import * as api from "./api.js";
import { note } from "./components.js";
import { format, latency, number, throughput } from "./format.js";
import { redraw } from "./store.js";

const _ = cockpit.gettext;

const PAUSE_MS = 1000;
const ERROR_PAUSE_MS = 10000;
const MAX_AGE_MS = 15000;
const KINDS = ["volumes", "disks", "heads", "storage"];

let latest = null;
let measured_ms = -Infinity;
let due_ms = 0;

/** Returns the reply of GetLoad with each list as a map by id, or null until there is a recent one. */
export function currentLoad() {
    if (performance.now() >= due_ms && !cockpit.hidden)
        measure();
    return performance.now() - measured_ms <= MAX_AGE_MS ? latest : null;
}

async function measure() {
    due_ms = Infinity;
    let pause_ms = PAUSE_MS;
    const reply = await api.load().catch(error => {
        pause_ms = ERROR_PAUSE_MS;
        return { unknown: [error.message] };
    });
    const maps = KINDS.map(kind => [kind, new Map(reply[kind]?.map(each => [each.id, each]))]);
    latest = { ...Object.fromEntries(maps), unknown: reply.unknown };
    measured_ms = performance.now();
    due_ms = measured_ms + pause_ms;
    redraw();
}

const loadOf = (kind, id) => currentLoad()?.[kind].get(id);
const missing = () => note(currentLoad() ? _("Unknown") : "…");

const MEASURES = [
    ["iops", _("IOPS"), "iops", number],
    ["throughput", _("Throughput"), "rate_bytes", throughput],
    ["latency", _("Latency"), "latency_s", latency],
];

/** The columns for rows that have an `id`. `kind` is a list of the reply. A row that is not `inUse`
 * has no load, and stays empty. */
export const loadColumns = (kind, inUse = () => true) => MEASURES.map(([sort, title, member, text]) => ({
    title, sort, numeric: true, highestFirst: true, importance: member !== "iops" && "detail",
    sortBy: row => loadOf(kind, row.id)?.[member] ?? -1,
    cell: row => {
        const load = loadOf(kind, row.id);
        if (!load)
            return Boolean(inUse(row)) && missing();
        return load[member] === undefined ? "–" : text(load[member]);
    },
}));

export function loadText(kind, id) {
    const load = loadOf(kind, id);
    if (!load)
        return missing();
    return [format(_("$0 IOPS"), number(load.iops)), throughput(load.rate_bytes), load.latency_s !== undefined && latency(load.latency_s)]
        .filter(Boolean).join(" · ");
}
