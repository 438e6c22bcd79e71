// Holds the data of the open page, and refreshes it on signals or by polling.

import * as api from "./api.js";
import { onSignal } from "./dbus.js";

const POLL_MS = 2000;
const POLL_HIDDEN_MS = 30000;
const POLL_SUBSCRIBED_MS = 30000;
const DEBOUNCE_MS = 500;
const TICK_MS = 2000;
const OVERDUE_MS = 10000;
// The minimum pause after a refresh, as a multiple of its duration.
const POLL_BACKOFF = 10;
const SIGNAL_BACKOFF = 3;

/** `host` is the local host's own view, and `page` the data of the open page. If the last refresh
 * failed, `error` is set and the previous data stays. */
export const store = { host: null, page: null, updated_ms: 0, error: null };

let loadPage = async () => null;
let listener = () => {};
let wake = () => {};
let subscribed = false;
let refreshWanted = false;
let generation = 0;
let duration_ms = 0;
let debounceTimer = null;
let overdue_ms = Infinity;

/** Whether the last refresh has failed, or the current one hangs. */
export const isStale = () => store.error !== null || performance.now() > overdue_ms;

/** Renders the page again without loading anything. */
export const redraw = () => listener();

/** Switches to another page. With `keepData`, the old data is shown until the new data arrives. */
export function setLoader(load, keepData) {
    loadPage = load;
    generation += 1;
    if (!keepData)
        store.page = null;
    refresh();
}

/** Refreshes now, or as soon as the current refresh has ended. */
export function refresh() {
    refreshWanted = true;
    wake();
}

/** Refreshes forever, and calls `onChange` whenever the page should be rendered. */
export async function run(onChange) {
    listener = onChange;
    onSignal(member => {
        if (member === "") {
            api.reset();
            subscribed = false;
        }
        if (member === "Changed" || !subscribed)
            refreshSoon();
    });
    cockpit.addEventListener("visibilitychange", () => cockpit.hidden || refresh());
    setInterval(() => cockpit.hidden || redraw(), TICK_MS); // for countdowns and relative times
    // Makes Cockpit reload the page when administrative access is turned on or off. Its "changed" event
    // fires at every load. Do not reconnect then: closing a D-Bus channel with a call in flight can crash
    // cockpit-bridge 287, which ends the session.
    cockpit.permission({ admin: true });
    for (;;) {
        refreshWanted = false;
        const start_ms = performance.now();
        await refreshOnce();
        duration_ms = performance.now() - start_ms;
        const interval_ms = subscribed && store.error === null ? POLL_SUBSCRIBED_MS : POLL_MS;
        await pause(Math.max(cockpit.hidden ? POLL_HIDDEN_MS : interval_ms, duration_ms * POLL_BACKOFF));
    }
}

async function refreshOnce() {
    const started = generation;
    overdue_ms = performance.now() + OVERDUE_MS;
    try {
        store.host = await api.local();
        if (!subscribed)
            await api.subscribe();
        subscribed = true;
        const page = store.host.node ? await loadPage() : null;
        if (started !== generation)
            return; // another page was opened meanwhile
        Object.assign(store, { page, updated_ms: Date.now(), error: null });
    } catch (error) {
        if (started !== generation)
            return;
        store.error = error;
    } finally {
        overdue_ms = Infinity;
    }
    redraw();
}

function refreshSoon() {
    debounceTimer ??= setTimeout(() => {
        debounceTimer = null;
        refresh();
    }, Math.max(DEBOUNCE_MS, duration_ms * SIGNAL_BACKOFF));
}

function pause(pause_ms) {
    return new Promise(resolve => {
        const timer = setTimeout(resolve, pause_ms);
        wake = () => {
            clearTimeout(timer);
            resolve();
        };
        if (refreshWanted)
            wake();
    });
}
