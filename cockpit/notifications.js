// Messages at the top of the page. Errors stay until they are dismissed.

import { redraw } from "./store.js";

const SUCCESS_MS = 8000;
const MAX_NOTIFICATIONS = 10;

/** Each is `{ id, kind, title, error }`. */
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

export function notifySuccess(title) {
    const id = add({ kind: "good", title });
    announce(title);
    setTimeout(() => dismiss(id), SUCCESS_MS);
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
