// Dialogs for the access to an object store: its keys, its SpreadOSD API, and locating an object.

import * as api from "./api.js";
import { banner, button, commaList, hostLink, properties } from "./components.js";
import { ApiError } from "./dbus.js";
import { errorText, openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format, repeatOption, shellQuote, size, splitList, timestamp } from "./format.js";
import { storeRequest } from "./object_dialogs.js";
import { table } from "./table.js";
import * as spellings from "./spellings.js";

const _ = cockpit.gettext;

const BASE32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const HEX = "0123456789abcdef";
const REVOKE_MS = 60000;

/** The alphabet's length must divide 256. */
const randomText = (alphabet, length) =>
    [...crypto.getRandomValues(new Uint8Array(length))].map(byte => alphabet[byte % alphabet.length]).join("");

const caFileName = store => `${store.name}-ca.pem`;

export const downloadCaButton = store => button(_("Download CA certificate"), () => {
    const href = URL.createObjectURL(new Blob([store.ca_certificate], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href, download: caFileName(store) }).click();
    setTimeout(() => URL.revokeObjectURL(href), REVOKE_MS);
});

const credentials = (store, id, secret) => h("div", { class: "credentials" },
    h("p", null, _("The secret is shown only now.")),
    properties(
        [_("Endpoint"), h("code", null, store.endpoint)],
        [_("Access key ID"), h("code", null, id)],
        [_("Secret key"), h("code", null, secret)],
        [_("CA certificate"), downloadCaButton(store)]),
    h("details", null, h("summary", null, _("Commands for the AWS CLI")), h("pre", null, [
        `export AWS_CA_BUNDLE=$PWD/${caFileName(store)}`,
        `export AWS_ENDPOINT_URL=${shellQuote(store.endpoint)}`,
        `export AWS_ACCESS_KEY_ID=${id}`,
        `export AWS_SECRET_ACCESS_KEY=${secret}`,
        "aws s3 ls --endpoint-url $AWS_ENDPOINT_URL",
    ].join("\n"))));

/** The secret exists only in this dialog: vastskyd never returns it. */
export function addKey(store) {
    const id = `VS${randomText(BASE32, 18)}`;
    const secret = randomText(HEX, 40);
    const request = ({ name, read_only, append_only, buckets }) =>
        storeRequest(store, "AddStoreKey", "sss", [name, id, secret], { read_only, append_only, buckets: splitList(buckets) });
    openDialog({
        title: format(_("Add an access key to object store $0"), store.name),
        button: _("Add"),
        values: { name: "", buckets: "", read_only: false, append_only: false },
        fields: () => [
            { name: "name", label: _("Name"), required: true, refusals: ["Exists"], help: _("For example, the name of the key's user.") },
            { name: "buckets", label: _("Buckets (optional)"), help: _("Separated by spaces. Leave it empty for all buckets.") },
            { name: "read_only", label: _("Read only"), kind: "checkbox" },
            { name: "append_only", label: _("Append only"), kind: "checkbox", help: _("The key cannot destroy a version or change a bucket.") },
        ],
        request,
        command: ({ name, read_only, append_only, buckets }) => [
            "objects", "key", "add", store.name, name || "NAME", ...repeatOption("--bucket", splitList(buckets)),
            ...(read_only ? ["--read-only"] : []), ...(append_only ? ["--append-only"] : []),
        ],
        submit: async (values, key, run) => {
            let failure = null;
            try {
                await run(request(values), key);
            } catch (error) { // the key stays if only its job has failed
                const { keys } = await api.objectStore(store.name).catch(() => ({ keys: [] }));
                if (!keys.some(each => each.key_id === id))
                    throw error;
                failure = error;
            }
            return [
                failure && banner("warning", _("The key is saved, but does not work yet"), errorText(failure)),
                credentials(store, id, secret),
            ];
        },
    });
}

export const removeKey = (store, key) => openDialog({
    title: format(_("Remove key $0"), key.name),
    button: _("Remove"),
    dangerous: true,
    intro: () => h("p", null, _("Clients and presigned URLs that use the key stop working. Their objects are kept.")),
    request: () => storeRequest(store, "RemoveStoreKey", "s", [key.key_id]),
    command: () => ["objects", "key", "remove", store.name, key.name],
});

export function configureSpread(store) {
    const valuesOf = ({ spread }) => {
        const { bucket = "", networks = [], read_only = false, at_time = 0, at_name = "" } = spread ?? {};
        return { bucket, networks: networks.join(" "), read_only, at_time, at_name };
    };
    openDialog({
        title: format(_("SpreadOSD API of object store $0"), store.name),
        button: _("Save"),
        values: valuesOf(store),
        current: async () => valuesOf(await api.objectStore(store.name)),
        intro: () => h("p", null, _("The API has no authentication or encryption. Saving restarts the gateways.")),
        fields: ({ networks }) => [
            { name: "bucket", label: _("Bucket"), required: true },
            {
                name: "networks", normalize: spellings.networks, label: _("Client networks"), help: _("Separated by spaces, such as 192.0.2.0/24."),
                incomplete: splitList(networks).length === 0 && _("Enter at least one network."),
            },
            { name: "read_only", label: _("Read only"), kind: "checkbox" },
        ],
        request: ({ at_time, at_name, ...values }) => storeRequest(store, "SetStoreSpread", "", [], api.compact({
            bucket: values.bucket.trim(), networks: splitList(values.networks), read_only: values.read_only, at_time, at_name,
        })),
        command: ({ at_time, at_name, ...values }) => [
            "objects", "spread", store.name, "--bucket", values.bucket.trim() || "BUCKET",
            repeatOption("--allow", values.networks.trim() ? splitList(values.networks) : ["NETWORK"]),
            values.read_only && "--read-only", at_time && ["--at-time", String(at_time / 1e6)], at_name && ["--at-name", at_name],
        ].filter(Boolean).flat(),
    });
}

export const stopSpread = store => openDialog({
    title: _("Turn off the SpreadOSD API"),
    button: _("Turn off"),
    dangerous: true,
    intro: () => h("p", null, _("The gateways restart. The bucket stays accessible through S3.")),
    request: () => storeRequest(store, "SetStoreSpread"),
    command: () => ["objects", "spread", store.name, "--off"],
});

const VERSION_COLUMNS = [
    { title: _("Version"), cell: ({ version }) => [timestamp(version.time), version.name && ` (${version.name})`] },
    { title: _("Size"), numeric: true, cell: ({ version }) => size(version.size_bytes) },
    { title: _("Set"), cell: ({ place }) => place.set_id === 0 ? _("Index") : String(place.set_id) },
    { title: _("Host"), cell: ({ place }) => place.head && hostLink(place.head) },
    { title: _("Stored on"), cell: ({ place }) => commaList(place.hosts.map(hostLink)) },
];

export const locate = store => openDialog({
    title: _("Locate an object"),
    button: _("Locate"),
    values: { bucket: "", key: "" },
    fields: ({ key }) => [
        { name: "bucket", label: _("Bucket"), required: true },
        { name: "key", label: _("Object key"), normalize: text => text, incomplete: !key && _("Fill in this field.") },
    ],
    command: ({ bucket, key }) => ["objects", "locate", store.name, `${bucket.trim() || "BUCKET"}/${key || "KEY"}`],
    submit: async ({ bucket, key }) => {
        const versions = await api.locateObject(store.name, bucket.trim(), key);
        if (versions.length === 0)
            throw new ApiError("NotFound", _("The bucket has no such object."));
        return table({
            label: _("Versions"), columns: VERSION_COLUMNS, key: ({ version, place }) => `${version.version_id} ${place.set_id}`,
            rows: versions.flatMap(version => version.places.map(place => ({ version, place }))),
        });
    },
});
