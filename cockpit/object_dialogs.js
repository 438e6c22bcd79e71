// Dialogs that create or change an object store and its sets.

import * as api from "./api.js";
import { ROOT } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { confirmationField } from "./fields.js";
import { format, parseSize, repeatOption, splitList } from "./format.js";
import { copiesField, defaultLayout } from "./layouts.js";
import { addressField, automaticHeadField } from "./share_dialogs.js";
import { listHeads, newNameField, sizeArgument, sizeField, thinField } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const WEIGHT = /^\d{1,7}$/;
const DEFAULT_WEIGHT = "10";

/** polkit rules see the store as the request names it, so this uses the name, not the id. */
export const storeRequest = (store, member, signature = "", values = [], options = {}) =>
    ({ object: ROOT, member, signature: `s${signature}`, values: [store.name, ...values], options });

const endpointFields = () => [
    addressField(),
    {
        name: "dns_names", label: _("DNS names (optional)"),
        help: _("Names of that address for the TLS certificate, separated by spaces."),
    },
];

const weightField = weight => ({
    name: "weight", label: _("Weight"), required: true, error: weight && !WEIGHT.test(weight) && _("Enter a number."),
    help: _("The set's share of new files. A set with weight 0 gets none."),
});

const NEW_SET = { size: "", head: "", thin: false };
const placementFields = heads => [automaticHeadField(heads), copiesField(), thinField()];
const placementOptions = ({ head, copies, thin }) => api.compact({ head, copies: Number(copies), thin });
const placementArguments = ({ head, copies, defaultCopies, thin }) =>
    [head && ["--head", head], copies !== defaultCopies && ["--copies", copies], thin && "--thin"].filter(Boolean).flat();

export async function create() {
    const heads = await listHeads();
    openDialog({
        title: _("Create an object store"),
        button: _("Create"),
        values: { name: "", address: "", dns_names: "", ...NEW_SET, ...await defaultLayout() },
        intro: () => h("p", null, _("Creates volumes for an index and for a first set, and serves S3 over HTTPS.")),
        fields: ({ name, size }) => [newNameField(name), sizeField(size), ...endpointFields(), ...placementFields(heads)],
        request: values => storeRequest(values, "CreateStore", "ts", [parseSize(values.size), values.address.trim()],
            { dns_names: splitList(values.dns_names), ...placementOptions(values) }),
        command: values => [
            "objects", "create", values.name || "NAME", sizeArgument(values.size),
            "--address", values.address.trim() || "ADDRESS", ...repeatOption("--dns-name", splitList(values.dns_names)),
            ...placementArguments(values), "--no-key",
        ],
        goTo: ({ name }) => ["objects", name],
    });
}

/** Sends only what the user has changed, so that it does not undo another administrator's change. */
export function configure(store) {
    const changes = values => ({
        address: values.address.trim() === store.address ? null : values.address.trim(),
        dns_names: String(splitList(values.dns_names)) === String(store.dns_names) ? null : splitList(values.dns_names),
    });
    openDialog({
        title: format(_("Settings of object store $0"), store.name),
        button: _("Save"),
        values: { address: store.address, dns_names: store.dns_names.join(" ") },
        intro: () => h("p", null, _("The gateways restart. Clients keep their access keys and the CA certificate.")),
        fields: endpointFields,
        blocker: values => !Object.values(changes(values)).some(Boolean) && _("Nothing has been changed."),
        request: values => storeRequest(store, "SetStore", "", [], changes(values)),
        command: values => {
            const { address, dns_names } = changes(values);
            return [
                "objects", "change", store.name, ...(address ? ["--address", address] : []),
                ...(dns_names?.length === 0 ? ["--no-dns-names"] : repeatOption("--dns-name", dns_names ?? [])),
            ];
        },
    });
}

export function remove(store) {
    openDialog({
        title: format(_("Delete object store $0"), store.name),
        button: _("Delete"),
        dangerous: true,
        values: { keep: false, confirmation: "" },
        intro: ({ keep }) => h("p", null, keep
            ? _("The store and its access keys are removed. The volumes keep their data.")
            : _("All objects, access keys, volumes and snapshots of the store are deleted permanently.")),
        fields: values => [{ name: "keep", label: _("Keep the volumes"), kind: "checkbox" }, confirmationField(store.name, values)],
        request: ({ keep }) => storeRequest(store, "DeleteStore", "", [], api.compact({ keep_volumes: keep })),
        command: ({ keep }) => ["objects", "delete", store.name, ...(keep ? ["--keep-volumes"] : [])],
        goTo: () => ["objects"],
    });
}

export async function addSet(store) {
    const heads = await listHeads();
    openDialog({
        title: format(_("Add a set to object store $0"), store.name),
        button: _("Add"),
        values: { weight: DEFAULT_WEIGHT, ...NEW_SET, ...await defaultLayout() },
        intro: () => h("p", null, _("The set is a new volume. Existing files are not moved to it.")),
        fields: ({ size, weight }) => [sizeField(size), weightField(weight), ...placementFields(heads)],
        request: values => storeRequest(store, "AddStoreSet", "t", [parseSize(values.size)],
            { weight: Number(values.weight), ...placementOptions(values) }),
        command: values => [
            "objects", "set", "add", store.name, sizeArgument(values.size),
            ...(values.weight === DEFAULT_WEIGHT ? [] : ["--weight", values.weight || "WEIGHT"]), ...placementArguments(values),
        ],
    });
}

export const setWeight = (store, set) => openDialog({
    title: format(_("Change the weight of set $0"), set.id),
    button: _("Save"),
    values: { weight: String(set.weight) },
    intro: () => set.draining && h("p", null, _("This also stops the removal of the set.")),
    fields: ({ weight }) => [weightField(weight)],
    request: ({ weight }) => storeRequest(store, "SetStoreWeight", "xx", [set.id, Number(weight)]),
    command: ({ weight }) => ["objects", "set", "weight", store.name, String(set.id), weight || "WEIGHT"],
});

export const removeSet = (store, set) => openDialog({
    title: format(_("Remove set $0"), set.id),
    button: _("Remove"),
    dangerous: true,
    intro: () => h("p", null, format(
        _("Moves the set's files to the other sets, and then deletes volume $0. All objects stay accessible."), set.volume)),
    request: () => storeRequest(store, "RemoveStoreSet", "x", [set.id]),
    command: () => ["objects", "set", "remove", store.name, String(set.id)],
});
