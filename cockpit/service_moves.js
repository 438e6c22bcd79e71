// Buttons and dialogs that take a service to another host.

import * as api from "./api.js";
import { rowButton } from "./components.js";
import { openDialog, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format } from "./format.js";
import { failOver, followersNote, newHeadForm, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const DOWN = ["unknown", "failed", "stalled"];

/** These take a service, a share or a part of a store, and the name of its volume. */
export const failOverButton = ({ head, state }, volume) => Boolean(head) && DOWN.includes(state) &&
    rowButton(_("Fail over"), volume, withErrorReport(async () => failOver(await api.volume(volume))), { kind: "primary" });

/** Only a failover takes a service from a host that is unreachable. */
export const moveButton = ({ head, state, paused }, volume) => Boolean(head) && state !== "unknown" && !paused &&
    rowButton(_("Move"), volume, withErrorReport(async () => move(await api.volume(volume))));

export async function move(volume) {
    openDialog({
        ...await newHeadForm(volume),
        title: format(_("Move service $0"), volume.name),
        button: _("Move"),
        intro: () => [
            h("p", null, format(_("The service stops cleanly on $0, and starts on the new host. Clients wait meanwhile."), volume.head)),
            volume.home && h("p", null, _("The new host becomes its home.")),
            followersNote(volume),
        ],
        request: ({ head }) => volumeRequest(volume, "Move", "s", [head]),
        command: ({ head }) => ["volume", "move", volume.name, head || "HEAD"],
    });
}
