// Finds out by dry runs which actions vastskyd would refuse, so that pages do not offer them.

import { dryRun, isRefusal } from "./jobs.js";
import { redraw, store } from "./store.js";

const _ = cockpit.gettext;

// Some refusals end with time alone, which causes no refresh. It also limits how often accepted
// requests are checked, since a busy cluster causes constant refreshes.
const RECHECK_MS = 5000;
const MAX_REQUESTS = 1000; // more than any page has
/** How many rows of a list, or alternatives, are checked. The dialog checks the others. */
export const MAX_CHECKED = 8;

/** The reason until the first dry run has ended. */
export const UNCHECKED = _("Loading…");

const results = new Map();
let queue = Promise.resolve(); // vastskyd limits a client's concurrent calls
// Each denial is logged. Cockpit reloads the page when the user gains access.
let isDenied = false;

/** Returns why none of the alternative requests can be offered now, or "". They are checked again
 * after refreshes. A request that is `incomplete` lacks input, so it may be invalid. */
export function refusalOf(...requests) {
    if (isDenied || requests.length === 0 || requests.length > MAX_CHECKED)
        return "";
    const key = JSON.stringify(requests);
    if (!results.has(key)) {
        if (results.size >= MAX_REQUESTS)
            results.clear();
        results.set(key, { reason: UNCHECKED, checked_ms: 0 });
    }
    const result = results.get(key);
    const isOutdated = result.checked_ms < store.updated_ms;
    const isOld = Date.now() - result.checked_ms > RECHECK_MS;
    if (result.reason ? isOutdated || isOld : isOutdated && isOld) {
        result.checked_ms = Infinity;
        queue = queue.then(() => check(requests, result));
    }
    return result.reason;
}

const withHint = ({ message, hint }) => hint ? `${message}; ${hint}` : message;

async function check(requests, result) {
    const start_ms = Date.now();
    let reason;
    for (const request of requests) {
        const error = isDenied ? null : await dryRun(request).catch(each => each);
        isDenied ||= Boolean(error?.code?.startsWith("Denied"));
        reason = isRefusal(error) && !(request.incomplete && error.code === "Invalid") ? reason ?? withHint(error) : "";
        if (!reason)
            break;
    }
    result.reason = reason;
    result.checked_ms = start_ms;
    redraw();
}
