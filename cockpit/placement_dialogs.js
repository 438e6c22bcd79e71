// Dialogs for disk classes, local copies and rebalancing.

import { ROOT, call } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { diskName, format, number, size } from "./format.js";
import { lowerCase } from "./spellings.js";
import { volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const CLASS = /^[a-z0-9][a-z0-9-]{0,31}$/;

const classField = (text, help) => ({
    name: "disk_class", label: _("Disk class"), help, normalize: lowerCase,
    error: text && !CLASS.test(text) ? _("Use up to 32 lower-case letters, digits and hyphens.") : null,
});

export function setDiskClass(disk) {
    openDialog({
        title: format(_("Change the class of $0"), diskName(disk)),
        button: _("Save"),
        values: { disk_class: disk.disk_class ?? "" },
        fields: ({ disk_class }) => [
            { ...classField(disk_class, _("For example ssd or hdd. No data is moved until you rebalance.")), required: true },
        ],
        request: ({ disk_class }) => ({ object: disk.object, member: "SetClass", signature: "s", values: [disk_class] }),
        command: ({ disk_class }) => ["disk", "set", diskName(disk), "--class", disk_class || "CLASS"],
        success: () => format(_("Changed the class of $0"), diskName(disk)),
    });
}

export function setVolumeClass(volume) {
    openDialog({
        title: format(_("Change the class of $0"), volume.name),
        button: _("Save"),
        values: { disk_class: volume.disk_class ?? "" },
        fields: ({ disk_class }) => [
            classField(disk_class, _("The volume moves to disks of this class, online. Leave it empty to allow any disk.")),
        ],
        request: ({ disk_class }) => volumeRequest(volume, "SetClass", "s", [disk_class]),
        command: ({ disk_class }) => ["volume", "set", volume.name, ...(disk_class ? ["--class", disk_class] : ["--no-class"])],
    });
}

export function setLocalCopy(volume) {
    openDialog({
        title: format(_("Local copy of volume $0"), volume.name),
        button: _("Save"),
        values: { local_copy: Boolean(volume.local_copy) },
        fields: () => [{
            name: "local_copy", label: _("Keep a copy on the volume's host"), kind: "checkbox",
            help: _("One copy moves there once the volume has been attached for ten minutes."),
        }],
        request: ({ local_copy }) => volumeRequest(volume, "SetLocalCopy", "b", [local_copy]),
        command: ({ local_copy }) => ["volume", "set", volume.name, local_copy ? "--local-copy" : "--no-local-copy"],
        success: () => format(_("Changed the placement of volume $0"), volume.name),
    });
}

export async function rebalance() {
    const [{ legs, copied_bytes, complete, notes }] = await call(ROOT, "PlanRebalance", "", [], {});
    openDialog({
        title: _("Rebalance the disks"),
        button: _("Rebalance"),
        intro: () => [
            h("p", null, _("Moves data from full disks to empty ones. Volumes stay online and fully redundant.")),
            h("p", null, format(ngettext("$0 leg would move, copying $1.", "$0 legs would move, copying $1.", legs),
                number(legs), size(copied_bytes))),
            !complete && h("p", null, _("Only a part of the cluster was examined, so more may move.")),
            notes.map(each => h("p", { key: each, class: "note" }, each)),
        ],
        request: () => ({ object: ROOT, member: "Rebalance" }),
        check: async () => null, // a dry run would plan the moves again every few seconds
        command: () => ["cluster", "rebalance"],
    });
}
