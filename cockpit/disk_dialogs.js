// Dialogs that enrol and retire disks.

import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { diskName, format, number, size } from "./format.js";
import { executeAll } from "./jobs.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const enrolRequest = (disk, wipe = false) => ({ object: disk.object, member: "Enrol", options: wipe ? { wipe } : {} });

export function enrol(disk) {
    const hasData = Boolean(disk.message);
    openDialog({
        title: format(_("Enrol disk $0"), diskName(disk)),
        button: _("Enrol"),
        dangerous: hasData,
        values: { wipe: false },
        intro: () => [
            h("p", null, format(_("Adds this disk ($0) to the cluster's capacity."), size(disk.size_bytes))),
            hasData && h("p", null, _("The disk contains:"), " ", h("strong", null, disk.message)),
        ],
        fields: () => [hasData && {
            name: "wipe", label: _("Erase the existing data"), kind: "checkbox", help: _("This cannot be undone."),
        }],
        command: ({ wipe }) => ["disk", "enrol", diskName(disk), ...(wipe ? ["--wipe"] : [])],
        // No dry run: its refusal would only repeat the warning above.
        submit: ({ wipe }, key, run) => run(enrolRequest(disk, wipe), key),
    });
}

/** Offers empty disks only. A disk with data needs its own confirmation. */
export function enrolSeveral(disks) {
    const empty = new Map(disks.filter(disk => !disk.message).map(disk => [diskName(disk), disk]));
    const title = _("Enrol several disks");
    openDialog({
        title,
        button: _("Enrol"),
        values: { chosen: [...empty.keys()] },
        intro: () => h("p", null, _("Disks that contain data are not listed. Enrol them individually.")),
        fields: () => [empty.size > 0 && {
            name: "chosen", label: _("Disks"), kind: "checkboxes", required: true,
            options: [...empty].map(([name, disk]) => [name, `${name}, ${size(disk.size_bytes)}`]),
        }],
        blocker: () => empty.size === 0 && _("There is no empty disk."),
        command: ({ chosen }) => ["disk", "enrol", ...(chosen.length ? chosen : ["DISK"])],
        submit: async ({ chosen }, key) => {
            const requests = chosen.map(name => enrolRequest(empty.get(name)));
            const failures = await executeAll(requests, request => `${key}:${requests.indexOf(request)}`, { title });
            if (failures.length)
                throw failures[0].error;
        },
    });
}

export function retire(disk) {
    const count = disk.volumes.length;
    openDialog({
        title: format(_("Retire disk $0"), diskName(disk)),
        button: _("Retire"),
        dangerous: true,
        intro: () => [
            h("p", null, count
                ? format(ngettext(
                    "The data of $0 volume is moved to other disks first, online:",
                    "The data of $0 volumes is moved to other disks first, online:", count), number(count))
                : _("The disk holds no volumes.")),
            count > 0 && h("p", null, disk.volumes.join(", ")),
            h("p", null, _("The disk then leaves the cluster, and can be removed.")),
        ],
        request: () => ({ object: disk.object, member: "Retire" }),
        command: () => ["disk", "retire", diskName(disk)],
    });
}
