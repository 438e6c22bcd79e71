// Dialogs for the snapshots of one volume.

import * as api from "./api.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { exactDuration, format } from "./format.js";
import { dryRun } from "./jobs.js";
import { remarksView } from "./remarks.js";
import { followersNote, nameError, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const NAME_MAX = 40;
const COUNT = /^[1-9]\d{0,5}$/;
const DEFAULT_KEEP = 24;

export const nameField = ({ name }) => ({
    name: "name", label: _("Snapshot name"), help: _("Defaults to the date and time."),
    error: nameError(name, NAME_MAX), refusals: ["Exists"],
});

export const fullName = (volume, name) => name ? `${volume.name}@${name}` : volume.name;

export function create(volume) {
    openDialog({
        title: format(_("Create a snapshot of volume $0"), volume.name),
        button: _("Create snapshot"),
        values: { name: "" },
        intro: () => h("p", null, _("The volume stays online. The first snapshot allocates additional disk space.")),
        fields: values => [nameField(values)],
        request: ({ name }) => volumeRequest(volume, "Snapshot", "s", [name]),
        command: ({ name }) => ["snapshot", "create", fullName(volume, name)],
    });
}

export const isInGroup = ({ follows, followers }) => Boolean(follows) || followers?.length > 0;

/** `title` and `success` have $0 for the snapshot. A `dangerous` dialog affects followers, unless its field `alone` is set. */
function confirm(volume, name, { title, intro, member, command, success, ...rest }) {
    const request = ({ alone }) => volumeRequest(volume, member, "s", [name], { alone });
    openDialog({
        title: format(title, fullName(volume, name)),
        intro: () => h("p", null, intro),
        request,
        check: async values => {
            const remarks = await dryRun(request(values));
            // A leader of the previous release names no objects.
            return [rest.dangerous && !values.alone && remarks.planned.length === 0 && followersNote(volume), remarksView(remarks)];
        },
        command: ({ alone }) => [...command, fullName(volume, name), ...(alone ? ["--alone"] : [])],
        success: () => success && format(success, fullName(volume, name)),
        ...rest,
    });
}

export const remove = (volume, name) => confirm(volume, name, {
    title: _("Delete snapshot $0"),
    button: _("Delete"),
    dangerous: true,
    intro: _("The snapshot is deleted permanently."),
    member: "DeleteSnapshot",
    command: ["snapshot", "delete"],
    success: _("Deleted snapshot $0"),
});

export const rollBack = (volume, name) => confirm(volume, name, {
    title: _("Roll back to $0"),
    button: _("Roll back"),
    dangerous: true,
    intro: _("The volume's contents are replaced by the snapshot. The current contents are saved as a new snapshot."),
    values: { alone: false },
    fields: () => [isInGroup(volume) && {
        name: "alone", label: _("Roll back only this volume"), kind: "checkbox",
        help: _("The other volumes of its group keep their contents, which may no longer match."),
    }],
    member: "Rollback",
    command: ["snapshot", "rollback"],
    success: _("Rolled back to $0"),
});

export const attach = (volume, name) => confirm(volume, name, {
    title: _("Attach snapshot $0"),
    button: _("Attach"),
    intro: format(_("The snapshot appears on $0 as the read-only device $1."),
        volume.head, `/dev/vastsky/${fullName(volume, name)}`),
    member: "AttachSnapshot",
    command: ["volume", "attach"],
});

export const detach = (volume, name) => confirm(volume, name, {
    title: _("Detach snapshot $0"),
    button: _("Detach"),
    intro: _("Removes the snapshot's device, unless it is in use. The snapshot is kept."),
    member: "DetachSnapshot",
    command: ["volume", "detach"],
});

export const INTERVALS = new Map([
    [0, _("No schedule")], [3600, _("Hourly")], [21600, _("Every 6 hours")], [86400, _("Daily")], [604800, _("Weekly")],
]);

export const intervalLabel = seconds => INTERVALS.get(seconds) ?? format(_("Every $0"), exactDuration(seconds));

/** The options of a list of intervals: the usual ones, and `others`. */
export const intervalOptions = (...others) =>
    [...new Set([...INTERVALS.keys(), ...others.map(Number)])].map(each => [String(each), intervalLabel(each)]);

export function schedule(volume) {
    const valuesOf = ({ snapshot_every_s, snapshot_keep }) => ({ every: String(snapshot_every_s), keep: String(snapshot_keep || DEFAULT_KEEP) });
    openDialog({
        title: format(_("Snapshot schedule of volume $0"), volume.name),
        button: _("Save"),
        values: valuesOf(volume),
        current: async () => valuesOf(await api.volume(volume.id)),
        intro: () => h("p", null,
            _("Scheduled snapshots are created while the volume is attached. The schedule never deletes manual snapshots.")),
        fields: ({ every, keep }) => [
            {
                name: "every", label: _("Frequency"), kind: "select",
                options: intervalOptions(volume.snapshot_every_s, every),
            },
            every !== "0" && {
                name: "keep", label: _("Snapshots to keep"), error: !COUNT.test(keep) && _("Enter a number of at least 1."),
            },
        ],
        request: ({ every, keep }) => volumeRequest(
            volume, "SetSnapshotSchedule", "dx", [Number(every), every === "0" ? DEFAULT_KEEP : Number(keep)]),
        command: ({ every, keep }) => ["volume", "set", volume.name, "--snapshot-every",
            ...(every === "0" ? ["0"] : [exactDuration(Number(every)), "--keep", keep])],
        success: () => format(_("Saved the snapshot schedule of volume $0"), volume.name),
    });
}
