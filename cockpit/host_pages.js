// The Hosts page, and the page of one host.

import * as api from "./api.js";
import * as clusterDialogs from "./cluster_dialogs.js";
import { badge, banner, button, card, hostLink, link, message, note, pager, properties } from "./components.js";
import { withErrorReport } from "./dialog.js";
import { diskTable, usageCell } from "./disk_pages.js";
import { h } from "./dom.js";
import { eventsCard, loadRecentEvents } from "./events_page.js";
import { duration, format, number, secondsUntil, size, timeUntil, timestamp } from "./format.js";
import * as dialogs from "./host_dialogs.js";
import { jobsCard } from "./job_list.js";
import { hostState, roleList } from "./labels.js";
import { loadText } from "./load.js";
import { refusalOf } from "./refusals.js";
import { copyText, fenceDevices } from "./standby_manager.js";
import { store } from "./store.js";
import { pageSortNote, sortedTable } from "./table.js";
import { VOLUME_COLUMNS } from "./volume_list_page.js";

const _ = cockpit.gettext;

const isRebuildDue = ({ rebuild_start }) => rebuild_start > 0 && secondsUntil(rebuild_start) <= 0;
const canRebuildNow = node => node.state === "unreachable" && !node.lost && !isRebuildDue(node);

/** Says when the data of an unreachable host is rebuilt. Takes a host or its problem. */
export function rebuildNotice(subject) {
    if (!subject.rebuild_start)
        return null;
    if (isRebuildDue(subject))
        return _("Its data is rebuilt on other hosts as space permits.");
    return h("span", { title: timestamp(subject.rebuild_start) },
        format(_("The rebuild starts $0."), timeUntil(subject.rebuild_start)));
}

export const startAdvice = name => format(_("Start $0, or check its network."), name);

function stateDetails(node) {
    const unreachable_s = node.unreachable_s + (Date.now() - store.updated_ms) / 1000;
    return [
        node.state === "unreachable" && format(_("No contact for $0."), duration(unreachable_s)),
        node.state === "unreachable" && !node.maintenance && startAdvice(node.id),
        node.maintenance && message(node.maintenance),
        node.lost && _("Marked as failed."),
        rebuildNotice(node),
        node.unreached.length > 0 && format(_("Not reachable at $0."), node.unreached.join(", ")),
    ].filter(Boolean);
}

const rolesCell = node => [
    roleList(node.roles),
    node.standby_copy && h("div", { class: "note" }, _("Standby manager."), " ", copyText(node.standby_copy)),
];

const capacity = node => node.capacity_bytes > 0 && size(node.capacity_bytes);

const freeSpace = node => node.capacity_bytes > 0 && (node.state === "online" && !node.maintenance
    ? usageCell(node.capacity_bytes - node.free_bytes, node.free_bytes)
    : note(_("Not usable")));

/** The action that suits the host's state. */
function mainAction(node) {
    const action = (text, open, kind = "", needs = null) =>
        button(text, () => open(node), { kind, needs, label: format(_("$0: $1"), text, node.id) });
    if (node.maintenance)
        return action(_("End maintenance"), dialogs.endMaintenance);
    if (canRebuildNow(node))
        return action(_("Rebuild now"), dialogs.rebuildNow, "primary", { object: node.object, member: "Fail" });
    return node.state === "online" && action(_("Start maintenance"), dialogs.startMaintenance);
}

export const loadList = options => api.nodes(options.after);

export function viewList({ nodes, next }, options) {
    const columns = [
        { title: _("Host"), sortBy: node => node.id, cell: node => hostLink(node.id) },
        {
            title: _("State"), sortBy: node => hostState(node)[0],
            cell: node => h("div", null,
                badge(hostState(node)), stateDetails(node).map(each => h("div", { class: "note" }, each))),
        },
        { title: _("Roles"), sortBy: node => roleList(node.roles), cell: rolesCell },
        nodes.some(fenceDevices) && { title: _("Fence devices"), cell: fenceDevices },
        nodes.some(node => node.rack) && { title: _("Rack"), sortBy: node => node.rack, cell: node => node.rack },
        { title: _("Attached"), numeric: true, sortBy: node => node.attached ?? 0, cell: node => number(node.attached ?? 0) },
        { title: _("Capacity"), numeric: true, sortBy: node => node.capacity_bytes ?? 0, cell: capacity },
        { title: _("Free"), numeric: true, sortBy: node => node.free_bytes ?? 0, cell: freeSpace },
        new Set(nodes.map(node => node.version).filter(Boolean)).size > 1 &&
            { title: _("Version"), sortBy: node => node.version, cell: node => node.version },
        { title: "", cell: node => h("div", { class: "actions" }, mainAction(node)) },
    ];
    const actions = [
        nodes.length > 2 && button(_("Managers"), () => clusterDialogs.setManagers(nodes)),
        button(_("Stop the cluster"), clusterDialogs.stop),
        button(_("Add a host"), dialogs.add, { kind: "primary" }),
    ];
    return card(_("Hosts"), { actions },
        sortedTable({ label: _("Hosts"), columns, rows: nodes, key: node => node.id }),
        pageSortNote(options, next),
        pager(["hosts"], options, next));
}

export async function loadOne(_options, name) {
    const node = await api.node(name);
    const [{ disks }, { volumes, next }, jobs, events] = await Promise.all([
        api.disks({ node: node.id, limit: 500 }), api.volumes({ head: node.id }), api.runningJobs(),
        loadRecentEvents(node.id),
    ]);
    const subjects = [node.id, ...disks.map(disk => disk.id)];
    return {
        node, disks, events, hasMoreVolumes: Boolean(next),
        volumes: volumes.filter(volume => volume.head === node.id),
        jobs: jobs.filter(job => subjects.includes(job.subject)),
    };
}

export function viewOne({ node, disks, volumes, hasMoreVolumes, jobs, events }) {
    const allVolumes = link(["volumes"], { head: node.id }, hasMoreVolumes ? _("Show all") : _("Show in the volume list"));
    const volumeColumns = VOLUME_COLUMNS.filter(each => each.sort !== "head");
    return [
        summaryCard(node),
        jobsCard(jobs),
        disks.length > 0 && card(_("Disks"), { key: "disks" }, diskTable(_("Disks"), disks, { showHost: false })),
        volumes.length > 0 && card(_("Attached volumes"), { key: "volumes", actions: allVolumes },
            h("div", { class: "wide" },
                sortedTable({ label: _("Attached volumes"), columns: volumeColumns, rows: volumes, key: volume => volume.id }))),
        eventsCard(events),
    ];
}

function summaryCard(node) {
    const [state, kind] = hostState(node);
    const details = stateDetails(node);
    const actions = [
        mainAction(node),
        canRebuildNow(node) && !node.maintenance && button(_("Postpone rebuild"), () => dialogs.postponeRebuild(node)),
        button(_("Rack and roles"), () => dialogs.configure(node)),
        button(_("Replace host"), withErrorReport(async () => dialogs.replace(node, (await api.nodes()).nodes.filter(
            each => each.id !== node.id && each.state === "online" && !each.maintenance)))),
        button(_("Remove"), () => dialogs.remove(node), {
            kind: "danger",
            blocker: refusalOf({ object: node.object, member: "Remove" }),
        }),
    ];
    return card(format(_("Host $0"), node.id), { key: "host", actions },
        details.length > 0 && banner(kind === "good" ? "warning" : kind, state, h("p", null, details.map(each => [each, " "]))),
        properties(
            [_("State"), badge([state, kind])],
            [_("Roles"), roleList(node.roles)],
            [_("Standby manager"), copyText(node.standby_copy)],
            [_("Fence devices"), fenceDevices(node)],
            [_("Addresses"), node.addresses.join(", ")],
            [_("Version"), node.version],
            [_("Kernel"), node.kernel_fault],
            [_("Encryption keys"), node.key_ids?.join(", ")],
            [_("Raw capacity"), capacity(node)],
            [_("Allocated"), node.capacity_bytes > 0 && size(node.used_bytes)],
            [_("Free"), freeSpace(node)],
            [_("Load of its volumes"), node.attached > 0 && loadText("heads", node.id)],
            [_("Load of its disks"), node.disks > 0 && loadText("storage", node.id)],
            [_("Standby for"), node.standby_for > 0 &&
                format(cockpit.ngettext("$0 volume", "$0 volumes", node.standby_for), number(node.standby_for))],
            [_("Rack"), node.rack]));
}
