// Dialogs that add, maintain, rebuild, replace and remove hosts.

import * as api from "./api.js";
import { ROOT, call } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { confirmationField } from "./fields.js";
import { duration, exactDuration, format, repeatOption } from "./format.js";

const _ = cockpit.gettext;

const MAINTENANCE_DURATIONS_S = [1800, 7200, 28800, 86400];

const roles = values => ["storage", "head"].filter(role => values[role]);

const roleFields = chosen => [
    {
        name: "storage", label: _("Storage role: provides disks"), kind: "checkbox",
        incomplete: chosen.length === 0 && _("Select at least one role."),
    },
    { name: "head", label: _("Head role: attaches volumes"), kind: "checkbox" },
];

const durationField = () => ({
    name: "seconds", label: _("Duration"), kind: "select",
    options: MAINTENANCE_DURATIONS_S.map(each => [String(each), duration(each)]),
});

export function add() {
    openDialog({
        title: _("Add a host"),
        button: _("Create token"),
        values: { storage: true, head: true },
        intro: () => h("p", null, _("Install vastskyd on the new host, then join it with a token. A token is valid for one hour.")),
        fields: values => roleFields(roles(values)),
        command: values => ["cluster", "token", ...(roles(values).length === 2 ? [] : repeatOption("--role", roles(values)))],
        submit: async values => {
            const [token] = await call(ROOT, "CreateToken", "as", [roles(values)]);
            return [
                h("p", null, _("Run this command on the new host. Give one --address for each data network:")),
                h("pre", { tabindex: "0" }, `vastskyctl join ${token} --address ADDRESS`),
                h("p", null, _("The token is shown only once. Keep it secret: anyone who has it can join the cluster.")),
            ];
        },
    });
}

export function configure(node) {
    const valuesOf = ({ rack, roles: has }) =>
        ({ rack, manager: has.includes("manager"), storage: has.includes("storage"), head: has.includes("head") });
    const allRoles = values => [...values.manager ? ["manager"] : [], ...roles(values)];
    openDialog({
        title: format(_("Rack and roles of host $0"), node.id),
        button: _("Save"),
        values: valuesOf(node),
        current: async () => valuesOf(await api.node(node.id)),
        intro: () => h("p", null, _("Volumes stay online. A role that is in use cannot be removed.")),
        fields: values => [
            { name: "rack", label: _("Rack (optional)"), help: _("New copies of a volume are placed in different racks where possible.") },
            ...roleFields(allRoles(values)),
        ],
        request: values => ({ object: node.object, member: "Configure", options: { rack: values.rack, roles: allRoles(values) } }),
        command: values => ["node", "set", node.id, "--rack", values.rack, ...repeatOption("--role", allRoles(values))],
    });
}

/** It is forced, because the checks before a maintenance protect nothing once the host is down. */
export function postponeRebuild(node) {
    openDialog({
        title: format(_("Postpone the rebuild of host $0"), node.id),
        button: _("Postpone rebuild"),
        values: { seconds: "7200" },
        intro: () => h("p", null,
            _("The host is in maintenance until it returns, or the time is over. Meanwhile its data is not rebuilt, and its volumes have less redundancy.")),
        fields: () => [durationField()],
        request: ({ seconds }) =>
            ({ object: node.object, member: "Maintain", options: { for_s: Number(seconds), until_back: true, force: true } }),
        command: ({ seconds }) => ["node", "maintain", node.id, "--for", exactDuration(Number(seconds)), "--until-online", "--force"],
    });
}

export function rebuildNow(node) {
    openDialog({
        title: format(_("Rebuild the data of host $0"), node.id),
        button: _("Rebuild now"),
        intro: () => [
            h("p", null,
                _("Skips the rebuild delay. The host's data is rebuilt on other hosts, and its volumes fail over to their standby hosts.")),
            h("p", null, _("The host stays in the cluster, and is used again when it returns.")),
        ],
        request: () => ({ object: node.object, member: "Fail" }),
        command: () => ["node", "fail", node.id],
        success: () => format(_("Marked host $0 as failed"), node.id),
    });
}

export function remove(node) {
    const isUnreachable = node.state === "unreachable";
    openDialog({
        title: format(_("Remove host $0"), node.id),
        button: _("Remove"),
        dangerous: true,
        values: { confirmation: "" },
        intro: () => h("p", null, isUnreachable
            ? _("The host and its disks are removed permanently. Its data is rebuilt on other hosts, and its volumes can be attached elsewhere.")
            : _("The host leaves the cluster. Retire its disks and detach its volumes first.")),
        fields: values => [isUnreachable && confirmationField(node.id, values)],
        request: () => ({ object: node.object, member: "Remove" }),
        command: () => ["node", "remove", node.id],
        success: () => format(_("Removed host $0"), node.id),
        goTo: () => ["hosts"],
    });
}

export function replace(node, others) {
    openDialog({
        title: format(_("Replace host $0"), node.id),
        button: _("Replace host"),
        dangerous: true,
        values: { successor: "" },
        intro: () => h("p", null,
            _("Its data, services and roles move to other hosts. Its disks are then wiped, and it leaves the cluster. Stop the programs that use its volumes first.")),
        fields: () => [{
            name: "successor", label: _("Move to"), kind: "select",
            options: [["", _("Any suitable host")], ...others.map(each => [each.id, each.id])],
        }],
        request: ({ successor }) => ({ object: node.object, member: "Replace", options: { successor } }),
        command: ({ successor }) => ["node", "replace", node.id, ...(successor ? ["--with", successor] : [])],
        goTo: () => ["hosts"],
    });
}

export function startMaintenance(node) {
    openDialog({
        title: format(_("Start maintenance of host $0"), node.id),
        button: _("Start maintenance"),
        values: { seconds: "7200", empty: false, force: false },
        intro: () => h("p", null,
            _("Its volumes move to their standby hosts, and its data is not rebuilt while it is off. Wait for the job to finish before you shut it down.")),
        fields: () => [
            durationField(),
            {
                name: "empty", label: _("Move all data to other hosts first"), kind: "checkbox",
                help: _("This takes time, and needs free space on the other hosts."),
            },
            {
                name: "force", label: _("Force, even if it holds the only copy of a volume"), kind: "checkbox",
                help: _("That volume is unavailable while the host is off."),
            },
        ],
        request: ({ seconds, empty, force }) =>
            ({ object: node.object, member: "Maintain", options: { for_s: Number(seconds), empty, force } }),
        command: ({ seconds, empty, force }) => ["node", "maintain", node.id, "--for", exactDuration(Number(seconds)),
            ...(empty ? ["--empty"] : []), ...(force ? ["--force"] : [])],
    });
}

export function endMaintenance(node) {
    openDialog({
        title: format(_("End maintenance of host $0"), node.id),
        button: _("End maintenance"),
        intro: () => h("p", null, _("The host returns to normal operation.")),
        request: () => ({ object: node.object, member: "Resume" }),
        command: () => ["node", "resume", node.id],
        success: () => format(_("Ended maintenance of host $0"), node.id),
    });
}
