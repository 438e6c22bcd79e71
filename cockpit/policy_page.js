// The Policies page: the settings that new volumes receive, and the dialogs that change them.

import * as api from "./api.js";
import { retentionText, scheduleForm, timeText } from "./backup_dialogs.js";
import { button, card, commaList, note, rowButton, standbyLink } from "./components.js";
import { ApiError, ROOT, toVariants } from "./dbus.js";
import { openDialog, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { exactDuration, format, number, repeatOption } from "./format.js";
import { intervalLabel, intervalOptions } from "./snapshot_dialogs.js";
import { table } from "./table.js";
import { lengthError, listHeads, protectionHelp, standbyOptions } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const NAME = /^[a-z0-9][a-z0-9-]*$/;
const NAME_MAX = 32;
const COUNT = /^[1-9]\d{0,2}$/;
const DEFAULT_KEEP = 24;

export const load = api.policies;

export function view({ policies }) {
    return card(_("Policies"), { actions: button(_("Create policy"), withErrorReport(() => edit()), { kind: "primary" }) },
        h("p", null, _("A new volume, clone or restore takes each setting from the first matching policy that has it. Its own options win, and existing volumes do not change.")),
        policies.length > 0 && table({ label: _("Policies"), columns: COLUMNS, rows: policies, key: each => each.name }));
}

/** A policy leaves a setting to others, turns it off, or has a value for it. */
const setting = (value, text) => value === undefined ? note("–") : value ? text() : _("Off");

const backupStatus = policy => {
    const [at, day] = policy.at.split(/ +/).reverse();
    const weekday = day && day[0].toUpperCase() + day.slice(1, 3).toLowerCase();
    return { ...policy, every_s: policy.backup_every_s, at, weekday };
};

const COLUMNS = [
    { title: _("Name"), cell: each => each.name },
    { title: _("Labels"), cell: each => each.labels.length ? commaList(each.labels.map(label => h("code", null, label))) : _("All volumes") },
    {
        title: _("Snapshots"),
        cell: each => setting(each.snapshot_every_s,
            () => format(_("$0, keeping the last $1"), intervalLabel(each.snapshot_every_s), number(each.snapshot_keep))),
    },
    {
        title: _("Backups"),
        cell: each => setting(each.backup_every_s, () => [
            `${each.target}: `, intervalLabel(each.backup_every_s), each.at && `, ${timeText(backupStatus(each))}`,
            h("div", { class: "note" }, retentionText(each))]),
    },
    { title: _("Standby hosts"), cell: each => setting(each.standby?.length, () => commaList(each.standby.map(standbyLink))) },
    { title: _("Protection"), cell: each => setting(each.protected, () => _("On")) },
    {
        title: "",
        cell: each => h("div", { class: "actions" },
            rowButton(_("Edit"), each.name, withErrorReport(() => edit(each))),
            rowButton(_("Delete"), each.name, () => remove(each), { kind: "danger" })),
    },
];

const mode = value => value === undefined ? "" : value ? "on" : "off";
const modeField = (name, label, help) =>
    ({ name, label, help, kind: "select", options: [["", _("Not set")], ["on", _("On")], ["off", _("Off")]] });

const backupForm = policy => scheduleForm(policy?.backup_every_s ? backupStatus(policy) : null);

async function edit(old) {
    const loadChoices = async () => [await listHeads(), (await api.backupTargets()).targets ?? []];
    let [heads, targets] = await loadChoices();
    const backups = backupForm(old);
    const valuesOf = policy => {
        // A removed host or target has no option by which it could be deselected.
        const standby = policy?.standby?.filter(name => standbyOptions(heads).some(([each]) => each === name));
        const target = targets.find(each => each.name === policy?.target) ?? targets[0];
        return {
            name: policy?.name ?? "", labels: policy?.labels.join(" ") ?? "",
            snapshots: String(policy?.snapshot_every_s ?? ""), keep_snapshots: String(policy?.snapshot_keep ?? DEFAULT_KEEP),
            backups: mode(policy?.backup_every_s), target: target?.name ?? "", ...backupForm(policy).values,
            failover: mode(policy?.standby?.length), standby: standby?.length ? standby : ["any"],
            protection: mode(policy?.protected),
        };
    };
    const current = async () => {
        const found = (await api.policies()).policies.find(each => each.name === old.name);
        if (!found)
            throw new ApiError("NotFound", format(_("There is no policy $0."), old.name));
        [heads, targets] = await loadChoices();
        return valuesOf(found);
    };
    const policyOf = values => ({
        name: values.name, labels: values.labels.split(/\s+/).filter(Boolean),
        ...(values.snapshots && { snapshot_every_s: Number(values.snapshots), snapshot_keep: Number(values.keep_snapshots) || DEFAULT_KEEP }),
        ...(values.backups === "off" && { backup_every_s: 0 }),
        ...(values.backups === "on" && { backup_every_s: Number(values.every), ...backups.request(values, { id: "" }).options }),
        ...(values.failover && { standby: values.failover === "on" ? values.standby : [] }),
        ...(values.protection && { protected: values.protection === "on" }),
    });
    openDialog({
        title: old ? format(_("Policy $0"), old.name) : _("Create a policy"),
        button: old ? _("Save") : _("Create"),
        values: valuesOf(old),
        current: old && current,
        fields: values => [
            !old && {
                name: "name", label: _("Name"), required: true, refusals: ["Exists"],
                error: values.name && !NAME.test(values.name) ? _("Use lower-case letters, digits and hyphens.") : lengthError(values.name, NAME_MAX),
            },
            { name: "labels", label: _("Labels"), help: _("A volume must have all of these, separated by spaces. Without any, all volumes match.") },
            {
                name: "snapshots", label: _("Snapshots"), kind: "select",
                options: [["", _("Not set")], ...intervalOptions(old?.snapshot_every_s ?? 0, values.snapshots)],
            },
            Number(values.snapshots) > 0 && {
                name: "keep_snapshots", label: _("Snapshots to keep"),
                error: !COUNT.test(values.keep_snapshots) && _("Enter a number of at least 1."),
            },
            modeField("backups", _("Backups")),
            ...(values.backups === "on"
                ? [{ name: "target", label: _("Target"), kind: "select", options: targets.map(each => [each.name, each.name]),
                    error: targets.length === 0 && _("There is no backup target.") },
                    ...backups.fields(values).map(each => each?.name === "at" ? { ...each, help: null } : each)]
                : []),
            modeField("failover", _("Failover")),
            values.failover === "on" && { name: "standby", label: _("Standby hosts"), kind: "checkboxes", options: standbyOptions(heads) },
            modeField("protection", _("Protection"), protectionHelp()),
        ],
        request: values =>
            ({ object: ROOT, member: "CreatePolicy", signature: "a{sv}", values: [toVariants(policyOf(values))], options: { replace: Boolean(old) } }),
        command: values => ["policy", "create", values.name || "NAME", ...commandOptions(policyOf(values)), ...(old ? ["--replace"] : [])],
        success: ({ name }) => format(_("Saved policy $0"), name),
    });
}

function commandOptions({ name: _name, labels, snapshot_every_s, snapshot_keep, backup_every_s, target, standby, protected: isProtected, ...schedule }) {
    const interval = (option, seconds) => seconds === undefined ? [] : [option, seconds ? exactDuration(seconds) : "0"];
    return [
        ...repeatOption("--label", labels),
        ...interval("--snapshot-every", snapshot_every_s), ...(snapshot_every_s ? ["--keep", String(snapshot_keep)] : []),
        ...interval("--backup-every", backup_every_s), ...(target ? ["--to", target] : []),
        ...Object.entries(api.compact(schedule)).flatMap(([name, value]) => [`--${name.replace("_", "-")}`, String(value)]),
        ...(standby?.length === 0 ? ["--no-standby"] : repeatOption("--standby", standby ?? [])),
        ...(isProtected === undefined ? [] : [isProtected ? "--protect" : "--no-protect"]),
    ];
}

const remove = ({ name }) => openDialog({
    title: format(_("Delete policy $0"), name),
    button: _("Delete"),
    dangerous: true,
    intro: () => h("p", null, _("Existing volumes keep their settings.")),
    request: () => ({ object: ROOT, member: "DeletePolicy", signature: "s", values: [name] }),
    command: () => ["policy", "delete", name],
    success: () => format(_("Deleted policy $0"), name),
});
