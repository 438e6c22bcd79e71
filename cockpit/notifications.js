// Messages at the top of the page. Only routine successes disappear automatically.

import { now_ms } from "./api.js";
import { redraw } from "./store.js";

const SUCCESS_MS = 8000;
const MAX_NOTIFICATIONS = 10;

/** Each is `{ id, kind, title }`, with an `error`, or with `results`, `warnings` and perhaps a `time_ms`. */
export const notifications = [];

let lastId = 0;

export function dismiss(id) {
    const index = notifications.findIndex(each => each.id === id);
    if (index < 0)
        return;
    notifications.splice(index, 1);
    announce("");
    redraw();
}

/** Reports an accepted request with vastskyd's `warnings`, and with the `results` of its jobs. It is
 * green only if it `isRoutine`, since other results must be read. `isLate`: the user may be elsewhere.
 * Returns the notification's id. */
export function notifyResult(title, { results = [], warnings = [], isRoutine = true, isRunning = false, isLate = false } = {}) {
    const mustBeRead = warnings.length > 0 || (!isRoutine && results.length > 0);
    const kind = warnings.length > 0 ? "warning" : isRunning ? "busy" : mustBeRead ? "info" : "good";
    const stays = mustBeRead || isLate;
    const id = add({ kind, title, results, warnings, time_ms: stays && now_ms() });
    announce([title, ...results, ...warnings].join(". "));
    if (mustBeRead && !isLate)
        scrollTo(0, 0);
    if (!stays)
        setTimeout(() => dismiss(id), SUCCESS_MS);
    return id;
}

export const dismissTransient = () => notifications.filter(each => each.transient).forEach(each => dismiss(each.id));

/** A `transient` error ends when the user opens another page or a dialog. */
export function notifyError(title, error, { transient = false } = {}) {
    dismiss(notifications.find(each => each.title === title && each.error?.message === error.message)?.id);
    add({ kind: "bad", title, error, transient });
    announce(`${title}: ${error.message}`);
}

/** For screen readers. */
function announce(text) {
    document.getElementById("announcements").textContent = text;
}

function add(notification) {
    lastId += 1;
    notifications.push({ id: lastId, ...notification });
    notifications.splice(0, notifications.length - MAX_NOTIFICATIONS);
    redraw();
    return lastId;
}
