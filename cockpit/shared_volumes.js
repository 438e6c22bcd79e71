// The card and the dialogs for the hosts that use a shared volume.

import { badge, button, card, hostLink, message, note, rowButton } from "./components.js";
import { openDialog, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format } from "./format.js";
import { sortedTable } from "./table.js";
import { defaultHead, headOptions, listHeads, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const STATES = {
    attached: [_("Attached"), "good"],
    attaching: [_("Attaching"), "busy"],
    detaching: [_("Detaching"), "busy"],
    waiting: [_("I/O waits"), "warning"],
    unreachable: [_("Unreachable"), "warning"],
};

/** Returns the options of a button whose dialog offers the online heads that are not `excluded`. */
export function onAnyHead(volume, excluded, request) {
    const heads = volume.onlineHeads.filter(each => !excluded.includes(each));
    return { blocker: heads.length === 0 && _("No other host with the head role is online."), needs: heads.map(request) };
}

/** Absent for served volumes, which cannot be shared. */
export function sharingCard(volume) {
    if (volume.service)
        return null;
    const isUsed = volume.users.length > 0;
    const buttons = isUsed
        ? [
            button(_("Attach to another host"), withErrorReport(() => addUser(volume)),
                onAnyHead(volume, volume.users.map(user => user.node), head => volumeRequest(volume, "Attach", "s", [head], { also: true }))),
            button(_("Move head"), withErrorReport(() => move(volume)),
                onAnyHead(volume, [volume.head], head => volumeRequest(volume, "Move", "s", [head]))),
        ]
        : [button(volume.shared ? _("Disallow several hosts") : _("Allow several hosts"), () => setShared(volume),
            { blocker: volume.head && _("Detach the volume first"), needs: volumeRequest(volume, "SetShared", "b", [!volume.shared]) })];
    return card(_("Shared access"), { key: "sharing", actions: buttons }, isUsed
        ? sortedTable({ label: _("Shared access"), columns: columns(volume), rows: volume.users, key: user => user.node })
        : h("p", { class: "note" }, volume.shared
            ? _("Several hosts can attach this volume.")
            : _("One host at a time can attach this volume.")));
}

const columns = volume => [
    {
        title: _("Host"), sortBy: user => user.node,
        cell: user => [hostLink(user.node), user.node === volume.head && note(" ", _("head"))],
    },
    {
        title: _("State"), sortBy: user => user.state,
        cell: user => [badge(STATES[user.state] ?? [user.state, "plain"]), user.message && note(" ", message(user.message))],
    },
    {
        title: "",
        cell: user => h("div", { class: "actions" }, rowButton(_("Detach"), user.node, () => detach(volume, user.node),
            { needs: volumeRequest(volume, "Detach", "", [], { head: user.node }) })),
    },
];

function setShared(volume) {
    const shared = !volume.shared;
    openDialog({
        title: format(_("Shared access to volume $0"), volume.name),
        button: _("Change"),
        intro: () => h("p", null, shared
            ? _("Several hosts can then attach the volume, and its head can move under I/O.")
            : _("One host at a time can then attach the volume.")),
        request: () => volumeRequest(volume, "SetShared", "b", [shared]),
        command: () => ["volume", "set", volume.name, shared ? "--shared" : "--no-shared"],
        success: () => format(_("Changed the shared access to volume $0"), volume.name),
    });
}

function hostDialog(heads, options) {
    openDialog({
        values: { head: defaultHead(heads) },
        fields: () => [heads.length > 0 && { name: "head", label: _("Host"), kind: "select", options: headOptions(heads) }],
        blocker: ({ head }) => !head && _("No other host with the head role is online."),
        ...options,
        intro: () => h("p", null, options.intro),
    });
}

const onlineHeads = async () => (await listHeads()).filter(each => each.state === "online");

async function addUser(volume) {
    hostDialog((await onlineHeads()).filter(each => !volume.users.some(user => user.node === each.id)), {
        title: format(_("Attach volume $0"), volume.name),
        button: _("Attach"),
        dangerous: true,
        intro: _("The hosts' programs must coordinate their access. A file system such as ext4 is destroyed if it is mounted twice."),
        request: ({ head }) => volumeRequest(volume, "Attach", "s", [head], { also: true }),
        command: ({ head }) => ["volume", "attach", volume.name, head || "HEAD", "--also"],
    });
}

async function move(volume) {
    hostDialog((await onlineHeads()).filter(each => each.id !== volume.head), {
        title: format(_("Move the head of volume $0"), volume.name),
        button: _("Move"),
        intro: _("All hosts keep their devices. Their I/O waits during the move."),
        request: ({ head }) => volumeRequest(volume, "Move", "s", [head]),
        command: ({ head }) => ["volume", "move", volume.name, head || "HEAD"],
    });
}

function detach(volume, head) {
    openDialog({
        title: format(_("Detach volume $0"), volume.name),
        button: _("Detach"),
        intro: () => h("p", null, format(
            _("Removes the device from $0. Unmount it first: a volume that is in use cannot be detached."), head)),
        request: () => volumeRequest(volume, "Detach", "", [], { head }),
        command: () => ["volume", "detach", volume.name, "--from", head],
    });
}
