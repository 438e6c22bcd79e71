// Translates the states, roles and job kinds of the API. A state is `[text, kind]`, where the kind
// selects the icon and colour: "good", "busy", "warning", "bad", "unsure" or "plain".

import { format } from "./format.js";

const _ = cockpit.gettext;

// The tables are in the order in which the overview lists them.
export const HEALTHS = {
    redundant: [_("Healthy"), "good"],
    healthy: [_("Healthy"), "good"],
    single: [_("Single copy"), "plain"],
    rebuilding: [_("Rebuilding"), "busy"],
    degraded: [_("Degraded"), "warning"],
    unhealthy: [_("Unhealthy"), "warning"],
    faulty: [_("Has errors"), "bad"],
    stalled: [_("Writes blocked"), "bad"],
    unavailable: [_("Unavailable"), "bad"],
    unknown: [_("Unknown"), "unsure"],
};

export const DISK_STATES = {
    online: [_("Online"), "good"],
    candidate: [_("Not enrolled"), "plain"],
    enrolling: [_("Enrolling"), "busy"],
    draining: [_("Draining"), "busy"],
    failing: [_("Failing"), "warning"],
    refused: [_("Refused"), "warning"],
    offline: [_("Offline"), "bad"],
    unreachable: [_("Unreachable"), "bad"],
    missing: [_("Missing"), "bad"],
    failed: [_("Failed"), "bad"],
    unknown: [_("Unknown"), "unsure"],
    unseen: [_("Not seen since recovery"), "unsure"],
};

export const HOST_STATES = {
    online: [_("Online"), "good"],
    joining: [_("Joining"), "busy"],
    maintenance: [_("In maintenance"), "warning"],
    unreachable: [_("Unreachable"), "bad"],
};

const LEG_STATES = {
    "in-sync": [_("In sync"), "good"],
    joining: [_("Finishing rebuild"), "busy"],
    behind: [_("Out of sync"), "warning"],
    rebuilding: [_("Rebuilding"), "busy"],
    failed: [_("Failed"), "bad"],
};

export const SERVICE_STATES = {
    serving: [_("Serving"), "good"],
    starting: [_("Starting"), "busy"],
    paused: [_("Paused"), "warning"],
    stopped: [_("Stopped"), "plain"],
    stalled: [_("Writes blocked"), "bad"],
    failed: [_("Failed"), "bad"],
    unknown: [_("Unknown"), "unsure"],
};

const STORE_STATES = { ...SERVICE_STATES, degraded: HEALTHS.degraded, deleting: [_("Deleting"), "busy"] };

const SMART_HEALTHS = { passed: [_("Passed"), "good"], failing: [_("Failing"), "bad"], unknown: [_("Unknown"), "unsure"] };

const SEVERITIES = { info: [_("Info"), "plain"], warning: [_("Warning"), "warning"], error: [_("Error"), "bad"] };

const lookUp = (table, key) => Object.hasOwn(table, key) ? table[key] : [key, "unsure"];

const healthOf = ({ health, errors }) => health === "redundant" && errors?.length ? "faulty" : health;

export function volumeHealth(volume) {
    if (volume.state === "creating")
        return [_("Creating"), "busy"];
    const health = healthOf(volume);
    if (health === "redundant" && volume.labels?.includes("vastsky/incomplete-import"))
        return [_("Import incomplete"), "warning"];
    return lookUp(HEALTHS, health === "redundant" && volume.copies === 1 ? "single" : health);
}

export const diskState = disk => lookUp(DISK_STATES, disk.state);
export const hostState = node => lookUp(HOST_STATES, node.maintenance ? "maintenance" : node.state);
export const serviceState = service => lookUp(SERVICE_STATES, service.state);

/** While clients are served, the state is that of the least healthy volume. */
function servedState({ state }, volumes) {
    const worst = Object.keys(HEALTHS).findLast(health => volumes.some(each => healthOf(each) === health));
    return state === "serving" && worst && worst !== "redundant" ? HEALTHS[worst] : lookUp(STORE_STATES, state);
}

export const shareState = share => servedState(share, [share]);
export const storeState = store => servedState(store, [store.index, ...store.sets]);
export const storePartState = part => part.draining && part.state === "serving" ? DISK_STATES.draining : servedState(part, [part]);
export const smartHealth = smart => lookUp(SMART_HEALTHS, smart.health);
export const severity = name => lookUp(SEVERITIES, name);

export const legState = leg =>
    leg.reachable || leg.state === "failed" ? lookUp(LEG_STATES, leg.state) : DISK_STATES.unreachable;

/** The most important fact about the backups of a volume to one target, as in vastskyctl. */
export const backupState = status => [
    [status.damage, _("Damaged"), "bad"],
    [status.job, _("Running"), "busy"],
    [status.failures, _("Backup failed"), "bad"],
    [status.late, _("Late"), "warning"],
    [status.prune_error, _("Not pruned"), "warning"],
    [status.last_backup, _("Backed up"), "good"],
    [true, _("Pending"), "plain"],
].find(([holds]) => holds).slice(1);

const ATTACHMENT_STATES = {
    fencing: _("fencing the previous host"),
    attaching: _("attaching"),
    detaching: _("detaching"),
    unfenced: _("not fenced, may still be writing"),
};

/** Empty while the volume is simply attached or detached. */
export const attachmentState = volume => volume.stopped ? _("Stopped") : ATTACHMENT_STATES[volume.attachment] ?? "";

const ROLES = { manager: _("manager"), storage: _("storage"), head: _("head") };

export const roleList = roles => roles.map(role => ROLES[role] ?? role).join(", ");

export const BACKUP_JOBS = {
    backup: _("Creating backup $0"),
    restore: _("Restoring volume $0"),
    promote: _("Promoting volume $0"),
    verify: _("Verifying the backups of volume $0"),
    prune: _("Deleting backup data of $0"),
    target: _("Opening backup target $0"),
};

const JOBS = {
    ...BACKUP_JOBS,
    share: _("Configuring share $0"),
    store: _("Configuring object store $0"),
    revoke: _("Restricting access to $0"),
    drain: _("Draining $0"),
    enrol: _("Enrolling disk $0"),
    retire: _("Retiring disk $0"),
    rebalance: _("Rebalancing cluster $0"),
    relocate: _("Moving volume $0 to its class"),
    create: _("Creating volume $0"),
    delete: _("Deleting volume $0"),
    attach: _("Attaching volume $0"),
    detach: _("Detaching volume $0"),
    rebuild: _("Rebuilding volume $0"),
    scrub: _("Scrubbing volume $0"),
    salvage: _("Salvaging lost blocks of volume $0"),
    change: _("Changing the redundancy of volume $0"),
    grow: _("Growing volume $0"),
    snapshot: _("Snapshot of volume $0"),
    clone: _("Copying data to clone $0"),
    compact: _("Compacting volume $0"),
    maintain: _("Preparing host $0 for maintenance"),
    node: _("Configuring host $0"),
    manage: _("Changing the managers to $0"),
};

export const jobTitle = job => format(JOBS[job.kind] ?? `${job.kind} $0`, job.about);
