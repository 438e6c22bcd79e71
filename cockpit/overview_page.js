// The Overview page: problems, counts by state, capacity, running jobs and recent events.

import * as api from "./api.js";
import * as clusterDialogs from "./cluster_dialogs.js";
import { banner, button, card, icon, link, message, stackedBar } from "./components.js";
import { withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { eventsCard, loadRecentEvents } from "./events_page.js";
import { format, number, size, throughput } from "./format.js";
import * as hostDialogs from "./host_dialogs.js";
import { rebuildNotice, startAdvice } from "./host_pages.js";
import { jobsCard } from "./job_list.js";
import { DISK_STATES, HEALTHS, HOST_STATES, SERVICE_STATES, backupState, severity, shareState, storeState } from "./labels.js";
import { toleranceText } from "./layouts.js";
import { currentLoad } from "./load.js";
import { isStale } from "./store.js";
import { findFailovers, suggestedAction } from "./suggestions.js";
import * as volumeDialogs from "./volume_dialogs.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const MAX_PROBLEMS = 8;
const SUBJECT_PAGES = {
    volume: ["volumes", _("Show volume")], disk: ["disks", _("Show disk")], node: ["hosts", _("Show host")],
};

export async function load() {
    const [status, jobs, events, candidates] = await Promise.all([
        api.status(), api.runningJobs(), loadRecentEvents(), api.disks({ state: "candidate", limit: 500 }),
    ]);
    await findFailovers(status.problems.slice(0, MAX_PROBLEMS));
    return { status, jobs, events, candidates: candidates.disks.length, services: await loadServices() };
}

async function loadServices() {
    const [shares, stores, { targets }, attached] = await Promise.all([
        api.shares(), api.objectStores(), api.backupTargets(), api.volumes({ show: "attached", limit: 1 })]);
    return { shares, stores, attached, backups: targets?.length ? await api.volumesWithBackups() : {} };
}

export function view({ status, jobs, events, candidates, services }) {
    return [
        !isStale() && healthBanner(status),
        gettingStarted(status, candidates),
        h("div", { class: "tiles", key: "tiles" },
            countTile("volumes", _("Volumes"), status.volumes, status.volume_healths, HEALTHS, volumesNote(status)),
            countTile("hosts", _("Hosts"), status.nodes, status.node_states, HOST_STATES),
            countTile("disks", _("Disks"), status.disks, status.disk_states, DISK_STATES,
                candidates > 0 && candidatesText(candidates)),
            capacityTile(status)),
        serviceTiles(services, status),
        jobsCard(jobs),
        eventsCard(events),
    ];
}

function healthBanner({ health, problems, problem_count }) {
    if (problem_count === 0)
        return health === "ok" ? banner("good", _("The cluster is healthy")) : banner("warning", _("The cluster is unhealthy"));
    const shown = problems.slice(0, MAX_PROBLEMS);
    const count = problem_count - problems.filter(problem => problem.severity === "info").length;
    const title = count
        ? format(ngettext("$0 problem needs attention", "$0 problems need attention", count), number(count))
        : _("No action is needed");
    return banner(health === "critical" ? "bad" : count ? "warning" : "busy", title,
        h("ul", { class: "problems" }, shown.map(problemRow)),
        problem_count > shown.length && h("p", null, format(_("And $0 more."), number(problem_count - shown.length)), " ",
            link(["volumes"], { show: "unhealthy" }, _("Show unhealthy volumes"))));
}

function problemText(problem, degraded) {
    const { kind, about, hint } = problem;
    // vastskyd's message has a countdown, which would be out of date until the next refresh.
    if (kind === "node-unreachable" && !problem.reached_by)
        return [format(_("Host $0 is unreachable."), about), " ", degraded, " ", startAdvice(about), " ", rebuildNotice(problem)];
    if (kind === "volume-unknown") // a button replaces the hint
        return [message(problem.message), "."];
    return [message(hint ? `${problem.message}; ${hint}` : problem.message), ". ", degraded];
}

function problemRow(problem, index) {
    const [page, linkText] = SUBJECT_PAGES[problem.subject_type] ?? [];
    const degraded = problem.volumes > 0 && format(
        ngettext("$0 volume is degraded.", "$0 volumes are degraded.", problem.volumes), number(problem.volumes));
    const text = problemText(problem, degraded);
    return h("li", { key: index },
        h("div", null, icon(severity(problem.severity)[1]), text),
        h("div", { class: "actions" }, suggestedAction(problem), page && link([page, problem.subject], {}, linkText)));
}

const candidatesText = count =>
    format(ngettext("$0 new disk can be enrolled.", "$0 new disks can be enrolled.", count), number(count));

function gettingStarted(status, candidates) {
    if (status.disks === 0)
        return card(_("Next step: enrol disks"), { key: "start" },
            h("p", null, candidates ? candidatesText(candidates) : _("No unused disks were found. Install a disk, or add a host.")),
            h("p", { class: "actions" },
                candidates > 0 && link(["disks"], {}, _("Show disks")), button(_("Add a host"), hostDialogs.add)));
    if (status.volumes === 0)
        return card(_("Next step: create a volume"), { key: "start" },
            h("p", null, button(_("Create volume"), withErrorReport(volumeDialogs.create), { kind: "primary" })));
    return null;
}

/** `parts` are disjoint, each `{ label, kind, value, text }`. Empty ones are left out. */
function tile(title, heading, total, parts, marker, footnote) {
    return h("section", { class: "card tile", key: title, "aria-label": title },
        h("h2", null, heading), h("p", { class: "total" }, total),
        stackedBar(parts),
        h("ul", { class: "legend" }, parts.filter(part => part.value > 0).map(({ label, kind, text }) =>
            h("li", { key: label }, marker(kind), h("span", null, label), " ", h("strong", null, text)))),
        footnote && h("p", { class: "note" }, footnote));
}

function countTile(page, title, total, counts, states, footnote) {
    const parts = Object.entries(states).map(([state, [label, kind]]) =>
        ({ label, kind, value: counts[state] ?? 0, text: number(counts[state] ?? 0) }));
    return tile(title, link([page], {}, title), number(total), parts, icon, footnote);
}

function serviceTiles({ shares, stores, backups, attached }, status) {
    const tiles = [
        servedTile(status.service_states ?? {}),
        stateTile("shares", _("Shares"), shares.shares?.map(shareState), shares.next),
        stateTile("objects", _("Object stores"), stores.stores?.map(storeState), stores.next),
        stateTile("backups", _("Backups"), backups.volumes && backupStates(backups.volumes, status), backups.next),
        !isStale() && attached.volumes.length > 0 && ioTile(),
    ];
    return tiles.some(Boolean) && h("div", { class: "tiles", key: "services" }, tiles);
}

function servedTile(counts) {
    const parts = Object.entries(SERVICE_STATES).filter(([state]) => counts[state] > 0).map(([state, [label, kind]]) =>
        ({ label, kind, value: counts[state], text: number(counts[state]) }));
    const total = parts.reduce((sum, part) => sum + part.value, 0);
    const title = _("Served volumes");
    return total > 0 && tile(title, link(["services"], {}, title), number(total), parts, icon);
}

/** The state of each schedule or result, and of each volume that has neither. */
function backupStates(volumes, { volumes_without_backup = 0 }) {
    const listed = volumes.filter(({ origin, backups }) => !origin && !backups.some(each => each.last_backup));
    const others = Array(Math.max(0, volumes_without_backup - listed.length)).fill([_("No backup"), "warning"]);
    return [...volumes.flatMap(each => each.backups.map(backupState)), ...others];
}

function stateTile(page, title, states = [], hasMore) {
    const parts = [...new Map(states)].map(([label, kind]) => {
        const value = states.filter(([each]) => each === label).length;
        return { label, kind, value, text: number(value) };
    });
    return states.length > 0 && tile(title, link([page], {}, title), number(states.length) + (hasMore ? "+" : ""), parts, icon,
        hasMore && _("Only the first page of the list is counted."));
}

function ioTile() {
    const current = currentLoad();
    const count = current?.volumes.size;
    const sum = member => [...current?.heads.values() ?? []].reduce((total, each) => total + each[member], 0);
    const written = sum("write_rate_bytes");
    const parts = [[_("Read"), "busy", sum("rate_bytes") - written], [_("Write"), "unsure", written]]
        .map(([label, kind, value]) => ({ label, kind, value, text: throughput(value) }));
    return tile(_("Throughput"), link(["load"], {}, _("Throughput")), count ? throughput(sum("rate_bytes")) : "–", parts, swatch, [
        count > 0 && format(ngettext("$0 IOPS on $1 volume", "$0 IOPS on $1 volumes", count), number(sum("iops")), number(count)),
        current?.unknown.length > 0 && [h("br"), _("Some of the load is unknown")],
    ]);
}

const swatch = kind => h("span", { class: `swatch ${kind}` });

const needsEveryManager = ({ managers, managers_down: down }) => down?.length > 0 && 2 * (down.length + 1) > managers.length;

function blockingText({ blocking_manager, standby_manager, nodes }) {
    if (standby_manager)
        return format(_("If $0, the manager, crashes, writes block until you confirm a takeover on $1."), blocking_manager, standby_manager);
    if (nodes >= 3)
        return format(_("Writes block if $0, the only manager, fails. Use three managers."), blocking_manager);
    const risk = _("Writes block if $0, the only manager, fails. Three managers need three hosts; one of them can be a tiebreaker without disks.");
    return [format(risk, blocking_manager), " ", link(["settings"], {}, _("Without a third host, set a standby manager."))];
}

const clusterTolerance = status => toleranceText(status) && [
    status.blocking_manager
        ? blockingText(status)
        : needsEveryManager(status) ? _("No other manager may fail.") : toleranceText(status),
    status.volumes_single > 0 && [" ", _("Volumes with a single copy are not counted.")]];

function volumesNote(status) {
    const lacking = status.volumes_without_backup;
    const coverage = lacking > 0 && link(["backups"], {},
        format(ngettext("$0 volume has no backup.", "$0 volumes have no backup.", lacking), number(lacking)));
    return coverage ? [clusterTolerance(status), " ", coverage] : clusterTolerance(status);
}

function capacityTile(status) {
    const parts = [
        [_("Allocated"), "busy", status.used_bytes],
        [_("Free"), "good", status.free_bytes],
        [_("Unschedulable"), "warning", status.free_unschedulable_bytes],
        [_("Unreachable"), "bad", status.free_unreachable_bytes],
    ].map(([label, kind, value = 0]) => ({ label, kind, value, text: size(value) }));
    return tile(_("Raw capacity"), _("Raw capacity"), size(status.capacity_bytes), parts, swatch,
        status.volume_bytes > 0 && format(_("The volumes have a usable size of $0."), size(status.volume_bytes)));
}

export function welcome() {
    return banner("plain", _("This host is not in a cluster"),
        h("p", null,
            _("Vastsky pools the disks of servers into replicated block devices. You can start with one host, and add more later.")),
        h("p", { class: "actions" },
            button(_("Create a cluster"), withErrorReport(clusterDialogs.create), { kind: "primary" }),
            button(_("Join a cluster"), clusterDialogs.join)));
}
