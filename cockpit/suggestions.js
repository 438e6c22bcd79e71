// Turns a problem into a button for the action that resolves it.

import * as api from "./api.js";
import * as backups from "./backup_dialogs.js";
import { button } from "./components.js";
import { objectPath } from "./dbus.js";
import { withErrorReport } from "./dialog.js";
import * as disks from "./disk_dialogs.js";
import { format, secondsUntil } from "./format.js";
import * as hosts from "./host_dialogs.js";
import { refusalOf } from "./refusals.js";
import { resume } from "./service_dialogs.js";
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
    "volume grow": [_("Grow volume $0"), api.volume, volumes.grow],
    "volume serve --resume": [_("Resume service $0"), api.volume, resume],
    "volume set": [_("Change the redundancy of volume $0"), api.volume, volumes.setRedundancy],
};
/** The calls of the actions whose dialogs have no choice that could avoid a refusal. */
const CALLS = {
    "node fail": ["nodes", "Fail"], "node remove": ["nodes", "Remove"], "disk retire": ["disks", "Retire"],
    "volume detach": ["volumes", "Detach"],
};
const COMMAND = /vastskyctl (\w+ \w+) ([^\s`]+)/;
const PLACEHOLDERS = ["NAME", "NODE", "DISK"];

/** Returns the command and its argument: by the problem's kind, or else from vastskyd's text. */
function suggestedCommand(problem) {
    if (["disk-failed", "disk-missing", "disk-failing"].includes(problem.kind))
        return ["disk retire", problem.subject];
    if (problem.kind === "service-paused")
        return ["volume serve --resume", problem.about];
    if (problem.kind === "volume-unknown")
        return problem.failOver ? ["volume failover", problem.failOver] : [];
    if (problem.kind === "node-unreachable" && problem.rebuild_start && secondsUntil(problem.rebuild_start) > 0)
        return ["node fail", problem.subject];
    return COMMAND.exec(`${problem.hint} ${problem.message}`)?.slice(1) ?? [];
}

/** For each volume whose host is unreachable, sets `failOver` to the volume that another host could take.
 * A follower fails over only with its main volume. */
export async function findFailovers(problems) {
    const unknown = problems.filter(each => each.kind === "volume-unknown");
    const heads = unknown.length ? (await volumes.listHeads()).filter(volumes.isOnline) : [];
    for (const problem of heads.length ? unknown : []) {
        const volume = await api.volume(problem.subject).catch(() => null); // deleted meanwhile
        if (volume?.head && heads.every(each => each.id !== volume.head))
            problem.failOver = volume.follows || volume.name;
    }
}

export function suggestedAction(problem) {
    const [command, name] = suggestedCommand(problem);
    if (!Object.hasOwn(ACTIONS, command) || PLACEHOLDERS.includes(name))
        return null;
    const [kind, member] = CALLS[command] ?? [];
    if (kind && refusalOf({ object: objectPath(kind, name), member }))
        return null;
    const [text, find, open] = ACTIONS[command];
    return button(format(text, name), withErrorReport(async () => open(await find(name))));
}
