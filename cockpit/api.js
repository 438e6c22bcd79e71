// The queries that pages use. Differences between releases of vastskyd are handled here.

import { ROOT, call, objectPath } from "./dbus.js";

export const PAGE_MAX = 500;
const VOLUMES_PER_PAGE = 50;
const ROWS_PER_PAGE = 200;
// The manager keeps this many events, and lists this many problems.
const MAX_EVENTS = 1000;
const MAX_PROBLEMS = 20;

let clock_offset_ms = 0;
let eventLog = [];

/** Clears the caches, because the next vastskyd may be another release. */
export function reset() {
    eventLog = [];
}

/** The time by the manager's clock. */
export const now_ms = () => Date.now() + clock_offset_ms;

const query = (member, options = {}) => call(ROOT, member, "", [], options);

/** Drops empty strings, false and undefined. */
export const compact = options => Object.fromEntries(Object.entries(options).filter(([, value]) => value));

export async function local() {
    const [reply] = await query("Local");
    return reply;
}

/** Returns the cluster's status. `problems` are records, worst first. `problem_count` does not
 * count a volume that is listed under the host or disk that degrades it. */
export async function status() {
    const [reply] = await query("Status", { brief: true });
    if (reply.time)
        clock_offset_ms = reply.time / 1000 - Date.now();
    const problems = reply.worst_problems ?? [];
    const explained = problems.reduce((sum, problem) => sum + problem.volumes, 0);
    const problem_count = problems.length < MAX_PROBLEMS
        ? problems.length
        : Math.max(problems.length, (reply.problem_count ?? 0) - explained);
    return { ...reply, ...(reply.node_states ? {} : coarseCounts(reply)), problems, problem_count };
}

/** A manager that has lost its database reports totals only. */
const coarseCounts = reply => ({
    node_states: { online: reply.nodes_online, unreachable: reply.nodes - reply.nodes_online },
    disk_states: { online: reply.disks_online, offline: reply.disks - reply.disks_online },
    volume_healths: { healthy: reply.volumes_redundant, unhealthy: reply.volumes - reply.volumes_redundant },
    used_bytes: reply.capacity_bytes - reply.free_bytes,
});

/** Returns a page of volumes. `show` is "unhealthy", "attached", "detached" or "served". Without `sort`,
 * unhealthy volumes come first. */
export async function volumes({ match, head, show, sort, order, after, limit = VOLUMES_PER_PAGE } = {}) {
    const filter = compact({ match: match?.trim(), head });
    const options = compact({
        limit, after, brief: true, ...filter,
        unwell: show === "unhealthy", attached: show === "attached", detached: show === "detached",
        served: show === "served",
        ...(sort ? { sort, descending: order === "descending" } : { unwell_first: true }),
    });
    const [[found, next], [counts]] = await Promise.all([query("ListVolumes", options), query("CountVolumes", filter)]);
    return { volumes: found, next, counts };
}

export async function volume(name) {
    const [[found]] = await query("ListVolumes", { volume: name });
    return found;
}

export async function statistics(volumeId) {
    const [sample] = await call(objectPath("volumes", volumeId), "GetStatistics");
    return sample;
}

/** Takes a second. What could not be measured is missing from the lists. */
export async function load() {
    const [reply] = await call(ROOT, "GetLoad");
    return reply;
}

export async function disks({ node, state, match, after, limit = ROWS_PER_PAGE } = {}) {
    const [found, next] = await query("ListDisks", compact({ limit, node, after, state, match }));
    return { disks: found, next };
}

export async function disk(name) {
    const [[found]] = await query("ListDisks", { disk: name });
    return found;
}

export async function nodes(after = "") {
    const [found, next] = await query("ListNodes", compact({ limit: ROWS_PER_PAGE, after }));
    return { nodes: found, next };
}

export async function node(name) {
    const [[found]] = await query("ListNodes", { node: name });
    return found;
}

export async function shares(after = "") {
    const [found, next] = await query("ListShares", compact({ limit: ROWS_PER_PAGE, after }));
    return { shares: found, next };
}

export async function share(name) {
    const [[found]] = await query("ListShares", { share: name });
    return found;
}

export async function objectStores(after = "") {
    const [stores, next] = await query("ListStores", compact({ limit: ROWS_PER_PAGE, after }));
    return { stores, next };
}

export async function objectStore(name) {
    const [[found]] = await query("ListStores", { store: name });
    return found;
}

export async function objectStoreStatistics(name) {
    const [parts] = await call(ROOT, "GetStoreStatistics", "s", [name]);
    return parts;
}

export async function locateObject(name, bucket, key) {
    const [versions] = await call(ROOT, "LocateObject", "sss", [name, bucket, key]);
    return versions;
}

export async function backupTargets() {
    const [targets] = await query("ListBackupTargets", { limit: ROWS_PER_PAGE });
    return { targets };
}

export async function volumesWithBackups(after = "") {
    const [found, next] = await query(
        "ListVolumes", compact({ limit: VOLUMES_PER_PAGE, after, brief: true, with_backups: true }));
    return { volumes: found, next };
}

/** While a head is reading the target, a page is empty but has a `next`. */
export async function backups({ target, volume, after }) {
    const [page] = await query("ListBackups", compact({ limit: ROWS_PER_PAGE, target, volume, after }));
    return page;
}

/** Returns running and finished jobs, oldest first. */
export async function allJobs(after = "") {
    const [found, next] = await query("ListJobs", compact({ after }));
    return next ? [...found, ...await allJobs(next)] : found;
}

export async function runningJobs() {
    const [found] = await query("ListJobs", { running: true });
    return found;
}

/** Returns the whole event log, oldest first: a cause may precede its effects by hundreds of events.
 * Only new events are transferred. */
export async function events() {
    const cached = eventLog;
    const last = cached.at(-1);
    const [found] = await query("ListEvents", { limit: MAX_EVENTS, after: last ? last.number - 1 : 0 });
    if (last && (found[0]?.number !== last.number || found[0].time !== last.time)) {
        eventLog = []; // the log was rebuilt, or has moved past the cache
        return events();
    }
    eventLog = [...cached.slice(0, -1), ...found].slice(-MAX_EVENTS);
    return eventLog;
}

export async function placement(size_bytes, layoutOptions) {
    const [reply] = await call(ROOT, "ExplainPlacement", "t", [size_bytes], layoutOptions);
    return reply;
}

/** Returns the addresses that this host would use in a new cluster; none if they are not known. */
export async function defaultAddresses(name) {
    try {
        const [reply] = await call(ROOT, "InitCluster", "s", [name], { single: true, dry_run: true });
        return reply.addresses;
    } catch {
        return [];
    }
}

/** Subscribes to the signal Changed. */
export const subscribe = () => query("Subscribe");

export async function policies() {
    const [found] = await query("ListPolicies", {});
    return { policies: found };
}
