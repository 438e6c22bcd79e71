// Dialogs that create, schedule, verify, restore and delete backups.

import * as api from "./api.js";
import { followersOf, latestComplete, reload } from "./backup_listing.js";
import * as targetDialogs from "./backup_target_dialogs.js";
import { ApiError, ROOT, objectPath } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { exactDuration, format, number, repeatOption, size, timestamp } from "./format.js";
import { copiesField } from "./layouts.js";
import { preview, remarksView } from "./remarks.js";
import { INTERVALS, intervalLabel, intervalOptions } from "./snapshot_dialogs.js";
import { timeOfDay } from "./spellings.js";
import { nameError, newNameField, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const DAY_S = 86400;
const COUNT = /^\d{0,4}$/;
const TIME = /^([A-Z][a-z]{2} )?([01]\d|2[0-3]):[0-5]\d$/;
const WEEKDAYS = {
    Mon: _("Monday"), Tue: _("Tuesday"), Wed: _("Wednesday"), Thu: _("Thursday"), Fri: _("Friday"), Sat: _("Saturday"),
    Sun: _("Sunday"),
};
const DEFAULT_SCHEDULE = { every_s: DAY_S, at: "02:00", keep_daily: 7, keep_weekly: 4, keep_monthly: 6 };

/** The retention settings: the label of each field, and its summary. */
const KEEP = {
    keep_last: [_("Latest"), _("the last $0")],
    keep_hourly: [_("Hourly"), _("$0 hourly")],
    keep_daily: [_("Daily"), _("$0 daily")],
    keep_weekly: [_("Weekly"), _("$0 weekly")],
    keep_monthly: [_("Monthly"), _("$0 monthly")],
    keep_yearly: [_("Yearly"), _("$0 yearly")],
};

export const timeText = status => [WEEKDAYS[status.weekday], status.at, status.time_zone || "UTC"].filter(Boolean).join(" ");

export function retentionText(status) {
    const kept = Object.entries(KEEP).filter(([name]) => status[name]).map(([name, [, text]]) => format(text, number(status[name])));
    return kept.length ? format(_("Keeps $0"), kept.join(", ")) : _("Keeps all backups");
}

/** Opens a dialog whose request changes the list of backups. */
const openListDialog = spec => openDialog({
    ...spec, submit: (values, key, run) => run(spec.request(values), key).finally(reload),
});

/** Asks for a target if there is none. If the user cancels, the promise stays pending. */
async function requireTargets() {
    for (;;) {
        const { targets } = await api.backupTargets();
        if (targets?.length)
            return targets;
        await new Promise(resolve => targetDialogs.add(null, resolve));
    }
}

/** Returns the initial values and the fields that select a volume and a target, unless they are given. */
async function selection(volume, target) {
    const targets = await requireTargets();
    const names = targets.map(each => each.name);
    const usual = volume?.backups.find(each => each.failures) ?? volume?.backups[0];
    return {
        values: { volume: volume?.name ?? "", target: target ?? usual?.target ?? names[0] },
        fields: values => [
            !volume && { name: "volume", label: _("Volume"), required: true, error: nameError(values.volume), refusals: ["NotFound"] },
            !target && { name: "target", label: _("Backup target"), kind: "select", options: names.map(each => [each, each]) },
        ],
        request: (values, member, signature, args, options) => ({
            object: objectPath("volumes", volume?.id ?? values.volume), member, signature, values: args,
            options: { ...options, target: values.target },
        }),
    };
}

export async function create(volume = null, target = null) {
    const { values, fields, request } = await selection(volume, target);
    openListDialog({
        title: volume ? format(_("Back up volume $0"), volume.name) : _("Back up a volume"),
        button: _("Back up"),
        values,
        intro: () => h("p", null, _("The volume stays online. The backup is kept until you delete it.")),
        fields,
        request: chosen => request(chosen, "Backup"),
        command: chosen => ["backup", "create", chosen.volume || "VOLUME", "--to", chosen.target],
    });
}

/** Returns the values, fields, request options and command options of a schedule. `status` is null for a new one. */
export function scheduleForm(status) {
    const current = status?.every_s ? status : DEFAULT_SCHEDULE;
    const zone = status?.at ? status.time_zone || "UTC" : Intl.DateTimeFormat().resolvedOptions().timeZone;
    const intervals = chosen => intervalOptions(current.every_s, chosen.every).filter(([each]) => each !== "0" || status);
    const options = chosen => isOff(chosen) ? {} : {
        at: hasWeekday(chosen) && chosen.weekday ? `${chosen.weekday} ${chosen.at}` : chosen.at, time_zone: chosen.at && chosen.zone,
        ...Object.fromEntries(Object.keys(KEEP).map(name => [name, Number(chosen[name])])),
    };
    return {
        values: {
            every: String(current.every_s), at: current.at, weekday: current.weekday ?? "", zone,
            ...Object.fromEntries(Object.keys(KEEP).map(name => [name, String(current[name] || "")])),
        },
        fields: chosen => [
            { name: "every", label: _("Frequency"), kind: "select", options: intervals(chosen) },
            ...(isOff(chosen) ? [] : scheduleFields(chosen)),
        ],
        request: (chosen, volume) => ({
            object: objectPath("volumes", volume?.id ?? chosen.volume), member: "SetBackupSchedule", signature: "d",
            values: [Number(chosen.every)], options: { ...options(chosen), target: chosen.target },
        }),
        command: (chosen, names) => [
            "backup", "schedule", ...names, "--to", chosen.target,
            ...(isOff(chosen) ? ["--off"] : ["--every", exactDuration(Number(chosen.every))]),
            ...Object.entries(options(chosen)).filter(([name, value]) => value || status?.[name])
                .flatMap(([name, value]) => [`--${name.replace("_", "-")}`, String(value)]),
        ],
    };
}

/** `status` is that of the volume and the target whose schedule is changed; null adds a schedule. */
export async function schedule(volume = null, status = null) {
    const { values, fields } = await selection(volume, status?.target);
    const form = scheduleForm(status);
    const guardedRequest = async chosen => {
        if (!status)
            await requireNoSchedule(chosen);
        return form.request(chosen, volume);
    };
    const current = async () => {
        const found = (await api.volume(volume.id)).backups.find(each => each.target === status.target);
        return found?.every_s ? scheduleForm(found).values : status.every_s ? { every: "0" } : {};
    };
    openDialog({
        title: volume ? format(_("Backup schedule of volume $0"), volume.name) : _("Schedule backups"),
        button: _("Save"),
        values: { ...values, ...form.values },
        current: status && current,
        intro: chosen => h("p", null, isOff(chosen)
            ? _("Existing backups are kept. The next backup reads the whole volume.")
            : _("The schedule never deletes backups that were started manually.")),
        fields: chosen => [...fields(chosen), ...form.fields(chosen)],
        check: async (chosen, isComplete) => isComplete && preview(await guardedRequest(chosen)),
        submit: async (chosen, key, run) => run(await guardedRequest(chosen), key),
        success: chosen => format(_("Saved the backup schedule of volume $0"), chosen.volume),
        command: chosen => form.command(chosen, [chosen.volume || "VOLUME"]),
    });
}

/** The dialog of the bulk action. */
export async function scheduleAll(volumes) {
    const { values, fields } = await selection(volumes[0], null);
    const form = scheduleForm(null);
    return {
        ...form,
        values: { ...values, ...form.values },
        fields: chosen => [...fields(chosen), ...form.fields(chosen)],
        command: chosen => form.command(chosen, volumes.map(volume => volume.name)),
    };
}

/** A new schedule would replace the retention of an existing one, and could delete its backups. */
async function requireNoSchedule({ volume, target }) {
    const { backups } = await api.volume(volume);
    if (backups.some(each => each.target === target && each.every_s))
        throw new ApiError("Exists", format(_("Volume $0 already has a schedule for $1."), volume, target),
            _("Change it with the Schedule button in its row."));
}

const isOff = ({ every }) => every === "0";
const hasWeekday = ({ every, at }) => /^\d/.test(at) && Number(every) % (7 * DAY_S) === 0;
const isTime = ({ at }) => !at || TIME.test(at);

const scheduleFields = values => [
    {
        name: "at", label: format(_("Time of day ($0)"), values.zone), normalize: timeOfDay, help: _("Leave it empty to start now."),
        error: !isTime(values) && _("Enter a time such as 02:00."),
    },
    hasWeekday(values) &&
        { name: "weekday", label: _("Weekday"), kind: "select", options: [["", _("Any day")], ...Object.entries(WEEKDAYS)] },
    {
        name: "keep", label: _("Backups to keep"),
        fields: Object.entries(KEEP).map(([name, [label]]) => ({ name, label, error: !COUNT.test(values[name]) && _("Enter a number.") })),
        help: _("A backup is kept if any of these selects it. If all are empty, all backups are kept."),
    },
];

/** `volume` has a `name` and an `id`, but need not exist in this cluster. */
export const verify = (volume, target) => openListDialog({
    title: format(_("Verify the backups of volume $0"), volume.name),
    button: _("Verify"),
    values: { repair: false, compare: false },
    intro: () => h("p", null, format(_("Reads all backups of the volume from $0, and checks them for damage."), target)),
    fields: ({ repair, compare }) => [
        !compare && {
            name: "repair", label: _("Remove damaged data"), kind: "checkbox",
            help: _("The next backup stores it again, if the volume still has it."),
        },
        volume.backups && !repair && { name: "compare", label: _("Compare the latest backup with its snapshot"), kind: "checkbox" },
    ],
    request: ({ repair, compare }) =>
        ({ object: ROOT, member: "VerifyBackups", signature: "s", values: [volume.id], options: api.compact({ target, repair, compare }) }),
    command: ({ repair, compare }) =>
        ["backup", "verify", volume.name, "--from", target, ...(repair ? ["--repair"] : []), ...(compare ? ["--compare"] : [])],
});

/** Several volumes may have had the backup's name. */
const uniqueName = backup => `${backup.volume_id}@${backup.name.split("@").at(-1)}`;

/** Returns the values and fields that name the restored followers, and the FOLLOWER=NAME of each. */
async function followerForm(backup) {
    const followers = (await followersOf(backup)).listed.map(each => each.volume);
    const key = follower => `follower-${follower}`;
    const usual = (follower, { name }) => name === backup.volume ? follower : `${name || "NEW"}-${follower}`;
    const newName = (follower, values) => values[key(follower)] || usual(follower, values);
    return {
        values: Object.fromEntries(followers.map(each => [key(each), ""])),
        fields: values => followers.map(each => ({
            name: key(each), label: format(_("New name of follower $0 (optional)"), each), error: nameError(newName(each, values)),
            help: format(_("It is restored too, by default as $0."), usual(each, values)),
        })),
        pairs: values => followers.map(each => `${each}=${newName(each, values)}`),
    };
}

export async function restore(backup) {
    const followers = await followerForm(backup);
    const copies = copiesField();
    openDialog({
        title: format(_("Restore backup $0"), backup.name),
        button: _("Restore"),
        values: { name: "", copies: "0", ...followers.values },
        intro: () => h("p", null, format(
            _("Creates a volume of $0 with the contents of $1. Existing volumes are not changed."),
            size(backup.size_bytes), timestamp(backup.made))),
        fields: values => [
            newNameField(values.name, _("Name of the new volume")),
            ...followers.fields(values),
            { ...copies, options: [["0", _("Same as the original")], ...copies.options] },
        ],
        request: values => ({
            object: ROOT, member: "RestoreBackup", signature: "ss", values: [uniqueName(backup), values.name],
            options: api.compact({ target: backup.target, copies: Number(values.copies), followers: followers.pairs(values) }),
        }),
        command: values => [
            "backup", "restore", backup.name, values.name || "NEW", "--from", backup.target,
            ...(values.copies === "0" ? [] : ["--copies", values.copies]), ...repeatOption("--follower", followers.pairs(values)),
        ],
    });
}

/** `backups` are those of one volume, newest first. */
export async function createStandby(backups) {
    const backup = await latestComplete(backups);
    const followers = await followerForm(backup);
    openDialog({
        title: format(_("Create a standby of volume $0"), backup.volume),
        button: _("Create"),
        values: { name: "", every: "3600", ...followers.values },
        intro: () => h("p", null, _("A standby volume applies each new backup until you promote it.")),
        fields: values => [
            newNameField(values.name, _("Name of the new volume")),
            ...followers.fields(values),
            {
                name: "every", label: _("Frequency"), kind: "select", help: _("Use the frequency of the backups."),
                options: [300, 900, ...INTERVALS.keys()].filter(Boolean).map(each => [String(each), intervalLabel(each)]),
            },
        ],
        request: values => ({
            object: ROOT, member: "RestoreBackup", signature: "ss", values: [backup.volume_id, values.name],
            options: { target: backup.target, every_s: Number(values.every), followers: followers.pairs(values) },
        }),
        command: values => [
            "backup", "restore", backup.volume, values.name || "NEW", "--from", backup.target,
            "--standby", "--every", exactDuration(Number(values.every)), ...repeatOption("--follower", followers.pairs(values)),
        ],
    });
}

export const update = volume => openDialog({
    title: format(_("Update volume $0"), volume.name),
    button: _("Update"),
    intro: () => h("p", null, format(_("Applies the latest backup from $0."), volume.origin.target)),
    request: () => volumeRequest(volume, "UpdateStandby"),
    command: () => ["backup", "update", volume.name],
});

export const promote = volume => openDialog({
    title: format(_("Promote volume $0"), volume.name),
    button: _("Promote"),
    values: { no_update: false },
    intro: () => h("p", null,
        _("The volume receives the latest backup if its target can be read, and is never updated again. Make sure that the original is no longer in use.")),
    fields: () => [{ name: "no_update", label: format(_("Keep its contents of $0"), timestamp(volume.origin.made)), kind: "checkbox" }],
    request: ({ no_update }) => volumeRequest(volume, "Promote", "", [], { no_update }),
    command: ({ no_update }) => ["volume", "promote", volume.name, ...(no_update ? ["--no-update"] : [])],
});

export async function remove(backup) {
    const { listed, unlisted } = await followersOf(backup);
    const planned = [backup.name, ...listed.map(each => each.name), ...unlisted].map(each => format(_("Delete backup $0"), each));
    const request = () => ({
        object: ROOT, member: "DeleteBackup", signature: "s", values: [uniqueName(backup)], options: { target: backup.target },
    });
    openListDialog({
        title: format(_("Delete backup $0"), backup.name),
        button: _("Delete"),
        dangerous: true,
        intro: () => [
            h("p", null, _("The backup is deleted permanently."), backup.follows && [" ", _("Its group can then no longer be restored to that time.")]),
            remarksView({ planned }),
        ],
        request,
        command: () => ["backup", "delete", backup.name, "--from", backup.target],
    });
}
