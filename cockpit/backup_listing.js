// Holds the list of backups on a target. A head reads it from the target, which is slow and may cost
// money, so it is not part of a page's regular refresh.

import * as api from "./api.js";
import { ApiError } from "./dbus.js";
import { redraw } from "./store.js";

const BACKUPS_PER_STEP = 500;
const MAX_PAGES = 1000;
const MAX_INCOMPLETE = 20; // each may cost a request to the target

/** `next` is set if there are more backups than were read. */
export const listing = { target: "", volume: "", backups: [], unreadable: [], next: "", busy: false, error: null };

let generation = 0;
let jobs = [];

/** Reads the list unless it is current: it changes with the selection, and when one of the running
 * `jobIds` of the last call has ended. */
export function follow(target, volume, jobIds) {
    const hasJobEnded = jobs.some(id => !jobIds.includes(id));
    jobs = jobIds;
    if (target !== listing.target || volume !== listing.volume) {
        Object.assign(listing, { target, volume, backups: [], unreadable: [], next: "" });
        read();
    } else if (hasJobEnded) {
        read();
    }
}

export function close() {
    generation += 1;
    jobs = [];
    Object.assign(listing, { target: "", volume: "", backups: [], unreadable: [], next: "", busy: false, error: null });
}

export function reload() {
    if (listing.target)
        read();
    redraw();
}

export function readMore() {
    read(listing);
    redraw();
}

/** Returns the followers' backups of the same instant, which are restored and deleted with this one.
 * A dry run cannot name them, because only the target has them. `unlisted` has the names of further
 * ones that may exist, since a damaged catalog hides backups from the list, but not from a job. */
export async function followersOf(backup) {
    const listed = [];
    const unlisted = [];
    for (const id of backup.followers ?? []) {
        const belongs = each => each.volume_id === id && each.follows === backup.volume_id && each.made === backup.made;
        const known = listing.backups.find(belongs);
        const { found, isDamaged } = known ? { found: known } : await search(backup.target, id, belongs);
        if (found)
            listed.push(found);
        else if (isDamaged)
            unlisted.push(`${id}@${backup.name.split("@").at(-1)}`);
    }
    return { listed, unlisted };
}

/** Returns the backup that a restore without a time takes: the newest whose group is complete. */
export async function latestComplete(newestFirst) {
    for (const backup of newestFirst.slice(0, MAX_INCOMPLETE)) {
        const { listed, unlisted } = await followersOf(backup);
        if (listed.length + unlisted.length === (backup.followers?.length ?? 0))
            return backup;
    }
    return newestFirst[0];
}

async function search(target, volume, isWanted) {
    let after = "";
    let isDamaged = false;
    for (let count = 0; count < MAX_PAGES; count++) {
        const { backups, unreadable, next } = await api.backups({ target, volume, after })
            .catch(error => error.code === "NotFound" ? { backups: [], unreadable: [] } : Promise.reject(error));
        isDamaged ||= unreadable.length > 0;
        if (backups.some(isWanted) || !next)
            return { found: backups.find(isWanted), isDamaged };
        after = next;
    }
    throw new ApiError("Failed", cockpit.gettext("The backups could not be read"));
}

async function read(known = { backups: [], unreadable: [], next: "" }) {
    const started = ++generation;
    const { target, volume } = listing;
    const [backups, unreadable] = [[...known.backups], [...known.unreadable]];
    const limit = backups.length + BACKUPS_PER_STEP;
    let after = known.next;
    let result;
    Object.assign(listing, { busy: true, error: null });
    try {
        do {
            const page = await api.backups({ target, volume, after });
            backups.push(...page.backups);
            unreadable.push(...page.unreadable);
            after = page.next;
        } while (after && started === generation && backups.length < limit);
        result = { backups, unreadable, next: after };
    } catch (error) {
        result = { error };
    }
    if (started === generation) {
        Object.assign(listing, result, { busy: false });
        redraw();
    }
}
