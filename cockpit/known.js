// What is known of the cluster, and looking again: at what the open page shows, and nothing else.

import * as cluster from "./cluster.js";
import { listen } from "./vastskyd.js";

const SEEN_MS = 2000;
const HIDDEN_MS = 30000;
const TOLD_MS = 30000; // where vastskyd tells of changes by itself
const SOON_MS = 500;
// How many times as long as a look took until the next one: by itself, and after a signal.
const PATIENCE = 10;
const PATIENCE_TOLD = 3;

/** `host` is this host's own view, `page` what the open page asked for, `at_ms` when. `failure` is
 * why the last look got no answer; what was known before stays. */
export const known = { host: null, page: null, at_ms: 0, failure: null };

let look = async () => null;
let tell = () => {};
let told = false; // vastskyd sends a signal when something changes
let wake = () => {};
let wanted = false;
let looks = 0;
let took_ms = 0;

/** Asks for another page. What is known of the last one goes, unless the new one is only another part
 * of the `same`. */
export function watch(ask, same) {
    look = ask;
    looks += 1;
    if (!same)
        known.page = null;
    lookAgain();
}

/** Looks at once, or as soon as the present look has ended. */
export function lookAgain() {
    wanted = true;
    wake();
}

/** Looks again and again. Calls `changed` whenever something may be new. */
export async function follow(changed) {
    tell = changed;
    listen(member => {
        if (member === "")
            begin();
        if (member === "Changed" || !told)
            soon();
    });
    cockpit.addEventListener("visibilitychange", () => cockpit.hidden || lookAgain());
    // Makes Cockpit reload the page when administrative access is turned on or off. Its "changed" event
    // fires at every load. Do not reconnect then: closing a D-Bus channel with a call in flight can crash
    // cockpit-bridge 287, which ends the session.
    cockpit.permission({ admin: true });
    for (;;) {
        wanted = false;
        const began_ms = performance.now();
        await lookOnce();
        took_ms = performance.now() - began_ms;
        const calm_ms = told && known.failure === null ? TOLD_MS : SEEN_MS;
        await rest(Math.max(cockpit.hidden ? HIDDEN_MS : calm_ms, took_ms * PATIENCE));
    }
}

/** Nothing is known of what this vastskyd can do, and it sends no signals yet. */
function begin() {
    cluster.forget();
    told = false;
}

async function lookOnce() {
    const number = looks;
    try {
        const host = await cluster.local();
        known.host = host;
        told ||= await cluster.subscribe();
        const page = host.node ? await look() : null;
        if (number !== looks)
            return; // another page is open by now
        Object.assign(known, { page, at_ms: Date.now(), failure: null });
    } catch (error) {
        if (number !== looks)
            return;
        known.failure = error;
    }
    tell();
}

let soon_timer = null;

/** One look for many signals. */
function soon() {
    soon_timer ??= setTimeout(() => {
        soon_timer = null;
        lookAgain();
    }, Math.max(SOON_MS, took_ms * PATIENCE_TOLD));
}

function rest(pause_ms) {
    return new Promise(resolve => {
        const timer = setTimeout(resolve, pause_ms);
        wake = () => {
            clearTimeout(timer);
            resolve();
        };
        if (wanted)
            wake();
    });
}
