// The form fields that choose between copies and parity, and the texts that describe the result.

import * as api from "./api.js";
import { format, number } from "./format.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const PARITY = { raid5: { parity: 1, legs: [3, 4, 5, 6, 7, 8] }, raid6: { parity: 2, legs: [5, 6, 7, 8, 9, 10] } };

/** The values of the fields. `layout` is empty for copies. Each layout with parity has its own field
 * for the legs, because they allow different numbers. */
export async function defaultLayout() {
    const copies = String((await api.status()).default_copies || 2);
    return { layout: "", copies, defaultCopies: copies, raid5: "", raid6: "" };
}

/** Returns the values for an existing volume. The other layouts start as close to it as possible. */
export function layoutValues(volume) {
    const nearest = ({ legs }) => volume.auto_legs ? "auto" : String(legs.find(each => each >= volume.copies) ?? legs.at(-1));
    return {
        layout: volume.parity_legs ? volume.layout : "",
        copies: String(volume.parity_legs ? volume.parity_legs + 1 : volume.copies),
        raid5: nearest(PARITY.raid5), raid6: nearest(PARITY.raid6),
    };
}

export const copiesField = help => ({
    name: "copies", label: _("Copies"), kind: "select", help,
    options: ["1", "2", "3", "4", "5"].map(each => [each, each]),
});

export const layoutFields = ({ layout }, { isNew }) => [
    {
        name: "layout", label: _("Redundancy"), kind: "select",
        options: [["", _("Mirrored")], ["raid5", _("Single parity (raid5)")], ["raid6", _("Double parity (raid6)")]],
        help: layout && _("Parity saves space. Small writes are slower, and a host that reboots is rebuilt in full."),
    },
    layout ? legsField(layout, isNew) : copiesField(_("A volume with one copy is lost if its disk fails.")),
];

function legsField(layout, isNew) {
    const { parity, legs } = PARITY[layout];
    return {
        name: layout, label: _("Legs"), kind: "select", help: _("Fewer legs than hosts leave a spare host for rebuilds."),
        options: [
            ...(isNew ? [["", _("All current storage hosts")]] : []),
            ...legs.map(each => [String(each), `${each} (${each - parity}+${parity})`]),
            ["auto", _("All storage hosts, including future ones")],
        ],
    };
}

/** The D-Bus options for the number of copies or legs. */
export const countOptions = ({ layout, copies, [layout]: legs }) =>
    api.compact(layout ? { legs: Number(legs), auto_legs: legs === "auto" } : { copies: Number(copies) });

export const layoutOptions = values => api.compact({ layout: values.layout, ...countOptions(values) });

/** The arguments of vastskyctl for a new volume. */
export function layoutArguments({ layout, copies, defaultCopies, [layout]: legs }) {
    if (layout)
        return ["--layout", layout, ...(legs ? ["--legs", legs] : [])];
    return copies === defaultCopies ? [] : ["--copies", copies];
}

/** Takes a volume or a placement with parity. */
export const geometry = ({ data_legs, parity_legs }) => `${data_legs}+${parity_legs}`;

export const redundancyText = volume => volume.parity_legs
    ? format(_("$0 legs ($1)"), geometry(volume), volume.layout)
    : format(ngettext("$0 copy", "$0 copies", volume.copies), number(volume.copies));

/** Takes a volume, a placement or the cluster's status. Returns "" if the number does not apply. */
export function toleranceText({ tolerated_failures: hosts }) {
    if (hosts === undefined)
        return "";
    return hosts === 0
        ? _("No storage host may fail.")
        : format(ngettext("$0 storage host may fail.", "$0 storage hosts may fail.", hosts), number(hosts));
}
