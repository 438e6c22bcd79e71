// The Disks page, and the page of one disk. Disks are named by their persistent paths everywhere,
// because kernel names such as /dev/sdb may change at boot.

import * as api from "./api.js";
import {
    badge, button, card, commaList, hostLink, link, message, note, pager, properties, stackedBar, time, volumeLink,
} from "./components.js";
import { withErrorReport } from "./dialog.js";
import * as dialogs from "./disk_dialogs.js";
import { h } from "./dom.js";
import { eventsCard, loadRecentEvents } from "./events_page.js";
import { diskName, format, latency, number, size } from "./format.js";
import { diskState, smartHealth } from "./labels.js";
import { loadColumns, loadText } from "./load.js";
import { rebalance, setDiskClass } from "./placement_dialogs.js";
import { MAX_CHECKED } from "./refusals.js";
import { searchBar } from "./search.js";
import { pageSortNote, sortedTable } from "./table.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const HEALTHY_STATES = ["online", "enrolling", "draining"];
const MAX_VOLUME_NAMES = 3;

const warnings = disk => disk.smart?.warnings ?? [];
const isCandidate = disk => disk.state === "candidate";
const isHealthy = disk => HEALTHY_STATES.includes(disk.state) && warnings(disk).length === 0;

export const loadList = options => api.disks({ after: options.after, match: options.match?.trim() });

export function viewList({ disks, next }, options) {
    const candidates = disks.filter(isCandidate);
    const healthy = disks.filter(isHealthy);
    const unhealthy = disks.filter(disk => !isCandidate(disk) && !isHealthy(disk));
    const section = (title, rows, actions) => card(title, { key: title, actions },
        rows.length ? diskTable(title, rows, { showHost: true }) : h("p", null, options.match ? _("No matches.") : _("No disks yet.")));
    return [
        searchBar(options),
        unhealthy.length > 0 && section(_("Disks that need attention"), unhealthy),
        candidates.length > 0 && section(_("New disks"), candidates,
            candidates.length > 1 && button(_("Enrol several"), () => dialogs.enrolSeveral(candidates))),
        (healthy.length > 0 || unhealthy.length === 0) && section(_("Enrolled disks"), healthy,
            healthy.length > 1 && button(_("Rebalance"), withErrorReport(rebalance))),
        pageSortNote(options, next),
        pager(["disks"], options, next),
    ];
}

export function diskTable(label, rows, { showHost }) {
    const checked = rows.filter(disk => disk.id).sort((a, b) => isHealthy(a) - isHealthy(b)).slice(0, MAX_CHECKED);
    const columns = [
        { title: _("Disk"), sortBy: disk => disk.path, cell: disk => link(["disks", disk.id || diskName(disk)], {}, disk.path) },
        showHost && { title: _("Host"), sortBy: disk => disk.node, cell: disk => hostLink(disk.node) },
        { title: _("State"), sortBy: disk => diskState(disk)[0], cell: disk => badge(diskState(disk)) },
        rows.some(disk => disk.disk_class) &&
            { title: _("Disk class"), sortBy: disk => disk.disk_class, cell: disk => disk.disk_class },
        { title: _("Size"), numeric: true, sortBy: disk => disk.size_bytes, cell: disk => size(disk.size_bytes) },
        rows.some(disk => disk.id) &&
            { title: _("Free"), numeric: true, sortBy: disk => usableBytes(disk) ?? -1, cell: freeSpace },
        ...(rows.some(disk => disk.id) ? loadColumns("disks", disk => disk.id).map(each => ({ ...each, importance: "minor" })) : []),
        { title: _("Contents"), sortBy: disk => disk.volumes.length, cell: contents },
        { title: "", cell: disk => h("div", { class: "actions" }, action(disk, checked.includes(disk))) },
    ];
    return sortedTable({ label, columns, rows, key: disk => disk.object });
}

/** Null unless new data can be placed on the disk. */
const usableBytes = disk => disk.state === "online" ? disk.free_bytes : null;

const freeSpace = disk => disk.id &&
    (usableBytes(disk) === null ? note(_("Not usable")) : usageCell(disk.size_bytes - disk.free_bytes, disk.free_bytes));

/** The free space beside a bar that shows its share of the whole. */
export const usageCell = (used_bytes, free_bytes) => h("span", { class: "usage" },
    size(free_bytes), stackedBar([
        { kind: used_bytes > 9 * free_bytes ? "warning" : "good", value: free_bytes }, { kind: "empty", value: used_bytes },
    ]));

function contents(disk) {
    const count = disk.volumes.length;
    return [
        count > MAX_VOLUME_NAMES
            ? format(ngettext("$0 volume", "$0 volumes", count), number(count))
            : commaList(disk.volumes.map(volumeLink)),
        count === 0 && !disk.message && note(_("Empty")),
        [count === 0 && disk.message, ...warnings(disk)].filter(Boolean).map(each => h("div", { key: each }, message(each))),
    ];
}

/** Only a few rows of a list are `checked`, because each check is a call. */
function action(disk, checked) {
    const label = text => format(_("$0: $1"), text, diskName(disk));
    if (isCandidate(disk) || disk.state === "refused")
        return button(_("Enrol"), () => dialogs.enrol(disk), { kind: "primary", label: label(_("Enrol")) });
    if (disk.id && disk.state !== "draining" && disk.state !== "enrolling")
        return button(_("Retire"), () => dialogs.retire(disk),
            { label: label(_("Retire")), needs: checked && { object: disk.object, member: "Retire" } });
    return null;
}

export async function loadOne(_options, name) {
    const disk = await api.disk(name);
    return { disk, events: disk.id ? await loadRecentEvents(disk.id) : [] };
}

export function viewOne({ disk, events }) {
    const actions = [disk.id && button(_("Change class"), () => setDiskClass(disk)), action(disk, true)];
    return [
        card(format(_("Disk $0"), diskName(disk)), { key: "disk", actions },
            disk.serial && h("p", { class: "serial" }, note(_("Serial number")), " ", h("strong", null, disk.serial)),
            properties(
                [_("State"), badge(diskState(disk)), disk.message && h("div", null, message(disk.message))],
                [_("Host"), hostLink(disk.node)],
                [_("Disk class"), disk.disk_class],
                [_("Size"), size(disk.size_bytes)],
                [_("Free"), freeSpace(disk)],
                [_("Load"), disk.id && loadText("disks", disk.id)],
                [_("Zeroed free space"), disk.zeroing && size(disk.zeroed_bytes)],
                [_("Volumes"), commaList(disk.volumes.map(volumeLink))],
                [_("Current kernel name"), disk.device && h("code", null, disk.device)],
                [_("Flush latency"), disk.flush_us > 0 && format(
                    disk.slow_flush ? _("$0 (slows down write-through volumes)") : "$0", latency(disk.flush_us / 1e6))],
                [_("Sector size"), disk.sector_bytes > 0 && format(_("$0 bytes"), number(disk.sector_bytes))])),
        disk.smart && smartCard(disk),
        eventsCard(events),
    ];
}

function smartCard({ smart, state }) {
    const [health, kind] = smartHealth(smart);
    const isCurrent = [...HEALTHY_STATES, "candidate", "refused", "failing"].includes(state);
    const value = (amount, text = "$0") => amount !== undefined && format(text, number(amount));
    return card("SMART", { key: "smart" }, properties(
        [_("Health"), badge(isCurrent ? [health, kind] : [format(_("Last known: $0"), health), "unsure"]), smart.reason && [": ", smart.reason]],
        [_("Warnings"), smart.warnings.map(each => h("div", { key: each }, message(each)))],
        [_("Model"), smart.model],
        [_("Reallocated sectors"), value(smart.reallocated)],
        [_("Pending sectors"), value(smart.pending)],
        [_("Media errors"), value(smart.media_errors)],
        [_("Endurance used"), value(smart.wear_percent, "$0 %")],
        [_("Temperature"), value(smart.temperature_c, "$0 °C")],
        [_("Power-on hours"), value(smart.power_on_h)],
        [_("Last changed"), smart.read > 0 && time(smart.read)]));
}
