// Offers a failover on the page of a share or an object store that is down.

import * as api from "./api.js";
import { rowButton } from "./components.js";
import { withErrorReport } from "./dialog.js";
import { failOver } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const DOWN = ["unknown", "failed", "stalled"];

/** Takes a share or a part of a store, and the name of its volume. */
export const failOverButton = ({ head, state }, volume) => Boolean(head) && DOWN.includes(state) &&
    rowButton(_("Fail over"), volume, withErrorReport(async () => failOver(await api.volume(volume))), { kind: "primary" });
