// Finds out by dry runs which actions vastskyd would refuse, so that pages do not offer them.

import { dryRun, isRefusal } from "./jobs.js";
import { redraw, store } from "./store.js";

const _ = cockpit.gettext;

// Some refusals end with time alone, which causes no refresh.
const RECHECK_MS = 5000;
const MAX_REQUESTS = 1000; // more than any page has

const results = new Map();
let queue = Promise.resolve(); // vastskyd limits a client's concurrent calls

/** Returns why the request cannot be offered now, or "". It is checked again after each refresh. */
export function refusalOf(request) {
    const key = JSON.stringify(request);
    if (!results.has(key)) {
        if (results.size >= MAX_REQUESTS)
            results.clear();
        results.set(key, { reason: _("Loading…"), checked_ms: 0 });
    }
    const result = results.get(key);
    if (result.checked_ms < store.updated_ms || (result.reason && Date.now() - result.checked_ms > RECHECK_MS)) {
        result.checked_ms = Infinity;
        queue = queue.then(() => check(request, result));
    }
    return result.reason;
}

async function check(request, result) {
    const start_ms = Date.now();
    const error = await dryRun(request).catch(each => each);
    result.reason = isRefusal(error) ? error.message : "";
    // Each denial is logged. Cockpit reloads the page when the user gains access.
    result.checked_ms = error?.code?.startsWith("Denied") ? Infinity : start_ms;
    redraw();
}
