// The Backups page, the page of one target with its backups, and the card on a volume's page.

import * as api from "./api.js";
import * as dialogs from "./backup_dialogs.js";
import { close, follow, listing, readMore, reload } from "./backup_listing.js";
import * as targetDialogs from "./backup_target_dialogs.js";
import {
    badge, banner, button, card, hostLink, link, message, note, pager, properties, rowButton, time,
    volumeLink,
} from "./components.js";
import { ApiError } from "./dbus.js";
import { errorText, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format, number, size, timeAgo, timeUntil, timestamp } from "./format.js";
import { jobsCard } from "./job_list.js";
import { BACKUP_JOBS, backupState } from "./labels.js";
import { MAX_CHECKED } from "./refusals.js";
import { intervalLabel } from "./snapshot_dialogs.js";
import { sortedTable } from "./table.js";
import { volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const backupJobs = async () => (await api.runningJobs()).filter(job => Object.hasOwn(BACKUP_JOBS, job.kind));
const below = (...children) => h("div", { class: "note" }, children);

// --- the Backups page ---

export async function loadList(options) {
    const [{ targets }, jobs] = await Promise.all([api.backupTargets(), backupJobs()]);
    return { targets, jobs, ...(targets?.length ? await api.volumesWithBackups(options.after) : {}) };
}

export function viewList({ targets, jobs, volumes, next }, options) {
    return [jobsCard(jobs), targetsCard(targets), volumes && standbysCard(volumes), volumes && volumesCard(volumes, options, next)];
}

const TARGET_COLUMNS = [
    { title: _("Name"), sortBy: target => target.name, cell: target => link(["backups", target.name], {}, target.name) },
    { title: _("Location"), sortBy: target => target.url, cell: target => target.url },
    { title: _("Volumes"), numeric: true, sortBy: target => target.volume_count, cell: target => number(target.volume_count) },
    { title: "", cell: target => h("div", { class: "actions" }, link(["backups", target.name], {}, _("Show backups"))) },
];

const targetsCard = targets => card(_("Backup targets"),
    { key: "targets", actions: button(_("Add target"), () => targetDialogs.add(), { kind: targets.length ? "" : "primary" }) },
    targets.length > 0
        ? sortedTable({ label: _("Backup targets"), columns: TARGET_COLUMNS, rows: targets, key: target => target.name })
        : h("p", null, _("Add a folder, an S3 bucket or an SFTP server to store backups, or to restore existing ones.")));

const volumeActions = volume => [
    button(_("Back up now"), withErrorReport(() => dialogs.create(volume)),
        { needs: volume?.backupTargets?.map(target => volumeRequest(volume, "Backup", "", [], { target })) }),
    button(_("Add schedule"), withErrorReport(() => dialogs.schedule(volume)),
        { needs: volume?.backupTargets?.map(target => volumeRequest(volume, "SetBackupSchedule", "d", [86400], { target })) }),
];

const volumesCard = (volumes, options, next) => card(_("Volumes"), { key: "volumes", actions: volumeActions(null) },
    volumes.some(each => each.backups.length) ? statusTable(volumes, true) : h("p", null, _("No volume is backed up yet.")),
    pager(["backups"], options, next));

/** The card on the page of a volume. */
export const backupsCard = volume => card(_("Backups"), { key: "backups", actions: volumeActions(volume) },
    volume.backups.length > 0 ? statusTable([volume], false) : h("p", { class: "note" }, _("Not backed up")));

const standbyState = ({ late, error, made }) =>
    late ? [_("Outdated"), "warning"] : error ? [_("Update failed"), "warning"] : [format(_("Data from $0"), timeAgo(made)), "good"];

const standbyColumns = checked => [
    { title: _("Volume"), sortBy: volume => volume.name, cell: volume => volumeLink(volume.name) },
    { title: _("Backup target"), cell: ({ origin }) => link(["backups", origin.target], { volume: origin.volume_id }, origin.target) },
    { title: _("State"), cell: ({ origin }) => h("div", null, badge(standbyState(origin)), origin.error && below(message(origin.error))) },
    { title: _("Last backup"), sortBy: ({ origin }) => origin.made, cell: ({ origin }) => h("div", null, time(origin.made), below(origin.backup)) },
    { title: _("Schedule"), cell: ({ origin }) => intervalLabel(origin.every_s) },
    {
        title: "",
        cell: volume => h("div", { class: "actions" },
            rowButton(_("Update"), volume.name, () => dialogs.update(volume),
                { needs: checked.includes(volume) && volumeRequest(volume, "UpdateStandby") }),
            rowButton(_("Promote"), volume.name, () => dialogs.promote(volume),
                { needs: checked.includes(volume) && volumeRequest(volume, "Promote") })),
    },
];

export function standbysCard(volumes) {
    const rows = volumes.filter(volume => volume.origin?.backup);
    return rows.length > 0 && card(_("Standby volumes"), { key: "standbys" },
        sortedTable({ label: _("Standby volumes"), columns: standbyColumns(rows.slice(0, MAX_CHECKED)), rows, key: volume => volume.id }));
}

function statusTable(volumes, showVolume) {
    const rows = volumes.flatMap(volume => volume.backups.map(status => ({ volume, status })));
    const columns = [
        showVolume && { title: _("Volume"), sortBy: row => row.volume.name, cell: row => volumeLink(row.volume.name) },
        {
            title: _("Backup target"), sortBy: row => row.status.target,
            cell: ({ volume, status }) => link(["backups", status.target], { volume: volume.id }, status.target),
        },
        { title: _("State"), sortBy: row => backupState(row.status)[0], cell: row => stateCell(row.status) },
        {
            title: _("Last backup"), sortBy: row => row.status.last_success,
            cell: ({ status }) => status.last_success > 0 && time(status.last_success),
        },
        { title: _("Schedule"), sortBy: row => row.status.every_s, cell: row => scheduleCell(row.status) },
        { title: "", cell: statusActions },
    ];
    const label = showVolume ? _("Volumes") : _("Backups");
    return sortedTable({ label, columns, rows, key: row => `${row.volume.id} ${row.status.target}` });
}

const stateCell = status => h("div", null, badge(backupState(status)),
    [status.damage, status.failures > 0 && status.error, status.prune_error].filter(Boolean).map(each => below(message(each))));

const scheduleCell = status => h("div", null,
    intervalLabel(status.every_s), status.at && ` (${dialogs.timeText(status)})`,
    status.every_s > 0 && below(dialogs.retentionText(status)),
    status.next > 0 && !status.job && below(format(_("Next backup $0"), timeUntil(status.next))));

function statusActions({ volume, status }) {
    const name = format(_("$0 to $1"), volume.name, status.target);
    return h("div", { class: "actions" },
        rowButton(_("Schedule"), name, withErrorReport(() => dialogs.schedule(volume, status))),
        rowButton(_("Verify"), name, () => dialogs.verify(volume, status.target)));
}

// --- the page of one target ---

export async function loadOne(_options, name) {
    const [{ targets }, jobs] = await Promise.all([api.backupTargets(), backupJobs()]);
    const target = targets?.find(each => each.name === name);
    if (!target)
        throw new ApiError("NotFound", format(_("There is no backup target $0."), name));
    return { target, jobs };
}

export const leaveOne = close;

export function viewOne({ target, jobs }, { volume = "" }) {
    follow(target.name, volume, jobs.map(job => job.id));
    const actions = [
        button(_("Reload backups"), reload, { blocker: listing.busy && _("Reading the backups…") }),
        button(_("Change"), () => targetDialogs.add(target)),
        button(_("Remove"), () => targetDialogs.remove(target), { kind: "danger" }),
    ];
    return [
        card(format(_("Backup target $0"), target.name), { key: "target", actions },
            properties(
                [_("Location"), target.url],
                [_("Added"), timestamp(target.created)],
                [_("Added on host"), target.head && hostLink(target.head)]),
            volume && h("p", { class: "note" },
                _("Showing the backups of one volume."), " ", link(["backups", target.name], {}, _("Show all")))),
        jobsCard(jobs),
        listingView(),
    ];
}

function listingView() {
    const { backups, unreadable, next, busy, error } = listing;
    const byVolume = new Map();
    backups.forEach(each => byVolume.set(each.volume_id, [each, ...byVolume.get(each.volume_id) ?? []]));
    const isEmpty = !error && backups.length + unreadable.length === 0;
    const status = busy ? _("Reading the backups…") : isEmpty && _("No backups yet.");
    return [
        error && banner("bad", _("The backups could not be read"), errorText(error)),
        unreadable.map(each =>
            banner("bad", format(_("The backups of volume $0 could not be read"), each.volume), errorText(each))),
        [...byVolume.values()].map(volumeCard),
        status && h("p", { role: "status", key: "status" }, status),
        next && !busy && h("p", { key: "more" }, button(_("Show more"), readMore)),
    ];
}

const BACKUP_COLUMNS = [
    { title: _("Name"), sortBy: backup => backup.name, cell: backup => [backup.name, backup.scheduled && note(" ", _("scheduled"))] },
    { title: _("Created"), sortBy: backup => backup.made, cell: backup => time(backup.made) },
    { title: _("Volume size"), numeric: true, sortBy: backup => backup.size_bytes, cell: backup => size(backup.size_bytes) },
    { title: _("New data"), numeric: true, sortBy: backup => backup.added_bytes, cell: backup => size(backup.added_bytes) },
    { title: _("Verified"), sortBy: backup => backup.verified, cell: backup => backup.suspect ? _("Suspect") : backup.verified > 0 && time(backup.verified) },
    {
        title: "",
        cell: backup => h("div", { class: "actions" },
            rowButton(_("Restore"), backup.name, withErrorReport(() => dialogs.restore(backup))),
            rowButton(_("Delete"), backup.name, withErrorReport(() => dialogs.remove(backup)), { kind: "danger" })),
    },
];

/** `backups` are those of one volume, newest first. */
function volumeCard(backups) {
    const [{ volume: name, volume_id: id, target }] = backups;
    const title = format(_("Backups of volume $0"), name);
    const actions = [
        rowButton(_("Create standby"), name, withErrorReport(() => dialogs.createStandby(backups))),
        rowButton(_("Verify"), name, () => dialogs.verify({ id, name }, target)),
    ];
    return card(title, { key: id, actions },
        h("p", { class: "note" }, _("ID"), " ", id),
        sortedTable({ label: title, columns: BACKUP_COLUMNS, rows: backups, key: backup => backup.id }));
}
