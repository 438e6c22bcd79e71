// The home of a service: the host that an administrator chose last, and the ways back to it.

import * as api from "./api.js";
import { button, card, hostLink, message, properties, rowButton, time } from "./components.js";
import { ApiError } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format } from "./format.js";
import { execute } from "./jobs.js";
import { notifyError } from "./notifications.js";
import { followersNote, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

export const isAway = ({ home, head }) => Boolean(home) && home !== head;

export const lastMove = ({ moved, move_cause }) => moved > 0 && [time(moved), ": ", move_cause];

/** Says why a service is still away, if the manager knows. */
export const returnNote = ({ failback_note, home_obstacle }) => failback_note || home_obstacle;

export const moveHomeButton = volume => isAway(volume) &&
    rowButton(_("Move home"), volume.name, () => moveHome(volume), { blocker: volume.home_obstacle });

export function moveAllHomeButton(volumes) {
    const away = volumes.filter(isAway);
    return away.length > 1 && button(_("Move all home"), () => moveAllHome(away));
}

export const homeCard = volume => Boolean(volume.home) && card(_("Home"), {
    key: "home",
    actions: [
        moveHomeButton(volume),
        isAway(volume) && button(format(_("Make $0 the home"), volume.head), () => stay(volume), { needs: moveRequest(volume, volume.head) }),
        button(_("Failback"), () => setFailback(volume)),
    ],
}, properties(
    [_("Home"), hostLink(volume.home), isAway(volume) && h("div", { class: "note" }, format(_("The service is on $0."), volume.head))],
    [_("Last move"), lastMove(volume)],
    [_("Failback"), volume.failback ? _("On") : _("Off")],
    [_("Return"), returnNote(volume) && message(returnNote(volume))]));

const moveRequest = (volume, head) => volumeRequest(volume, "Move", "s", [head]);
const returnTitle = ({ name }) => format(_("Move service $0 home"), name);

/** Throws unless the volume can still return to the home that the user has seen. */
async function requireReturn({ id, name, home }) {
    const now = await api.volume(id);
    const reason = now.home === home ? now.home_obstacle : _("Its home has changed.");
    if (reason)
        throw new ApiError("Conflict", format(_("$0: $1"), name, reason));
}

const moveHome = volume => openDialog({
    title: returnTitle(volume),
    button: _("Move home"),
    current: () => requireReturn(volume),
    intro: () => [
        h("p", null, format(_("The service stops cleanly on $0, and starts on $1. Clients wait meanwhile."), volume.head, volume.home)),
        followersNote(volume),
    ],
    request: () => moveRequest(volume, volume.home),
    command: () => ["volume", "move", "--home", volume.name],
});

function moveAllHome(away) {
    const ready = away.filter(each => !each.home_obstacle);
    openDialog({
        title: _("Move all home"),
        button: _("Move home"),
        intro: () => [
            h("p", null, _("The services move one at a time, until a move fails. Keep the console open meanwhile.")),
            h("div", { class: "planned" }, h("ul", null, away.map(each => h("li", { key: each.id }, h("strong", null, each.name), ": ",
                each.home_obstacle ? [format(_("stays on $0"), each.head), " (", message(each.home_obstacle), ")"] : `${each.head} → ${each.home}`)))),
        ],
        blocker: () => ready.length === 0 && _("No service can return now."),
        command: () => ["volume", "move", "--home", ...ready.map(each => each.name)],
        submit: () => moveInTurn(ready),
    });
}

async function moveInTurn([volume, ...others]) {
    await requireReturn(volume); // the earlier moves may have taken minutes
    await execute(moveRequest(volume, volume.home), null, {
        title: returnTitle(volume),
        onDone: () => others.length > 0 && moveInTurn(others).catch(error => notifyError(_("Move all home"), error)),
    });
}

const stay = volume => openDialog({
    title: format(_("Make $0 the home of service $1"), volume.head, volume.name),
    button: _("Save"),
    // The request would otherwise move it back.
    current: async () => {
        if ((await api.volume(volume.id)).head !== volume.head)
            throw new ApiError("Conflict", format(_("The service is no longer on $0."), volume.head));
    },
    intro: () => h("p", null, format(_("The service keeps running, and no longer returns to $0."), volume.home)),
    request: () => moveRequest(volume, volume.head),
    command: () => ["volume", "move", volume.name, volume.head],
});

export const setFailback = volume => openDialog({
    title: format(_("Failback of service $0"), volume.name),
    button: _("Save"),
    values: { failback: Boolean(volume.failback) },
    fields: () => [{
        name: "failback", label: _("Return to the home automatically"), kind: "checkbox",
        help: _("The service moves once its home has been ready, and all copies in sync, for ten minutes. Clients wait during the move."),
    }],
    request: ({ failback }) => volumeRequest(volume, "SetFailback", "b", [failback]),
    command: ({ failback }) => ["volume", "set", volume.name, failback ? "--failback" : "--no-failback"],
    success: () => format(_("Saved the failback of service $0"), volume.name),
});
