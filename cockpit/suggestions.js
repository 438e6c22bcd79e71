// Turns a problem into a button for the action that resolves it.

import * as api from "./api.js";
import * as backups from "./backup_dialogs.js";
import { button } from "./components.js";
import { withErrorReport } from "./dialog.js";
import * as disks from "./disk_dialogs.js";
import { format, secondsUntil } from "./format.js";
import * as hosts from "./host_dialogs.js";
import * as volumes from "./volume_dialogs.js";

const _ = cockpit.gettext;

/** For each command: the button's text, the query for its object, and the dialog. */
const ACTIONS = {
    "backup create": [_("Back up volume $0"), api.volume, backups.create],
    "node fail": [_("Rebuild now"), api.node, hosts.rebuildNow],
    "node remove": [_("Remove host $0"), api.node, hosts.remove],
    "disk enrol": [_("Enrol disk"), api.disk, disks.enrol],
    "disk retire": [_("Retire disk"), api.disk, disks.retire],
    "volume attach": [_("Attach volume $0"), api.volume, volumes.attach],
    "volume detach": [_("Detach volume $0"), api.volume, volumes.detach],
    "volume failover": [_("Fail over volume $0"), api.volume, volumes.failOver],
    "volume set": [_("Change the redundancy of volume $0"), api.volume, volumes.setRedundancy],
};
const COMMAND = /vastskyctl (\w+ \w+) ([^\s`]+)/;
const PLACEHOLDERS = ["NAME", "NODE", "DISK"];

/** Returns the command and its argument: by the problem's kind, or else from vastskyd's text. */
function suggestedCommand(problem) {
    if (problem.kind === "disk-failed" || problem.kind === "disk-missing")
        return ["disk retire", problem.subject];
    if (problem.kind === "node-unreachable" && problem.rebuild_start && secondsUntil(problem.rebuild_start) > 0)
        return ["node fail", problem.subject];
    return COMMAND.exec(`${problem.hint} ${problem.message}`)?.slice(1) ?? [];
}

export function suggestedAction(problem) {
    const [command, name] = suggestedCommand(problem);
    if (!Object.hasOwn(ACTIONS, command) || PLACEHOLDERS.includes(name))
        return null;
    const [text, find, open] = ACTIONS[command];
    return button(format(text, name), withErrorReport(async () => open(await find(name))));
}
