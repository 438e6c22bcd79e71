// The page for the cluster's settings, and the support bundle.

import * as api from "./api.js";
import { setManagers } from "./cluster_dialogs.js";
import { button, card, commaList, hostLink, rowButton } from "./components.js";
import { ApiError, ROOT } from "./dbus.js";
import { openDialog, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format, number } from "./format.js";
import * as standby from "./standby_manager.js";
import { store } from "./store.js";
import { table } from "./table.js";

const _ = cockpit.gettext;

const REVOKE_MS = 60000;

/** `name` is the member of the status. `choices` are the values with their texts. */
const SETTINGS = [
    {
        name: "copies_apart", title: _("Failure domain"), member: "SetCopiesApart", signature: "s",
        help: _("What the copies of a volume must not share. Existing copies are moved as space allows."),
        choices: [["host", _("Host")], ["disk", _("Disk")]],
        options: value => ["--failure-domain", value],
    },
    {
        name: "default_copies", title: _("Default number of copies"), member: "SetDefaultCopies", signature: "x",
        help: _("For new volumes, shares and object stores."),
        choices: [1, 2, 3, 4, 5].map(count => [count, number(count)]),
        options: value => ["--default-copies", String(value)],
    },
    {
        name: "default_cache", title: _("Default cache mode"), member: "SetDefaultCache", signature: "s",
        help: _("For new volumes. With write-back, writes are durable only after a flush, as on a local disk."),
        choices: [["write-through", "write-through"], ["write-back", "write-back"]],
        options: value => ["--default-cache", value],
    },
    {
        name: "transport", title: _("Default transport"), member: "SetTransport", signature: "s",
        help: _("How new volumes reach the disks of other hosts. Only NBD supports encryption."),
        choices: [["nbd", "NBD"], ["iscsi", "iSCSI"], ["nvme", "NVMe/TCP"]],
        options: value => ["--transport", value],
    },
    {
        name: "allow_unencrypted_transports", title: _("Allow unencrypted transports"), member: "SetUnencryptedTransports", signature: "b",
        help: _("Whether volumes may use iSCSI and NVMe/TCP. Use them only on an isolated network."),
        choices: [[true, _("Yes")], [false, _("No")]],
        options: value => [value ? "--allow-unencrypted-transports" : "--no-allow-unencrypted-transports"],
    },
    {
        name: "trust_storage_hosts", title: _("Trust storage hosts"), member: "SetStorageTrust", signature: "b",
        help: _("Whether hosts with only the storage role may change the cluster. After turning this off, back up the cluster again."),
        choices: [[true, _("Yes")], [false, _("No")]],
        options: value => [value ? "--trust-storage-hosts" : "--no-trust-storage-hosts"],
    },
];

const COLUMNS = [
    { title: _("Setting"), cell: row => h("div", null, row.title, h("div", { class: "note" }, row.help)) },
    { title: _("Value"), cell: row => h("span", { class: "word" }, row.value) },
    { title: "", cell: row => row.change && h("div", { class: "actions" }, rowButton(_("Change"), row.title, row.change)) },
];

export const load = async () => ({ status: await api.status() });

export function view({ status }) {
    const rows = [
        ...SETTINGS.filter(({ name }) => name in status).map(setting => ({
            ...setting, value: setting.choices.find(([value]) => value === status[setting.name])?.[1] ?? status[setting.name],
            change: () => change(setting, status[setting.name]),
        })),
        {
            title: _("Managers"), help: _("Failover and rebuilds need a manager."),
            value: commaList((status.managers?.length ? status.managers : [status.manager]).map(hostLink)),
            change: status.nodes > 2 && withErrorReport(async () => setManagers((await api.nodes()).nodes)),
        },
        ...(mayHaveStandby(status) ? [standbyRow(status)] : []),
        {
            title: _("Encryption between hosts"), help: _("Chosen when the cluster was created."),
            value: status.encryption !== "tls" ? _("None")
                : status.volumes_over_iscsi || status.volumes_over_nvme ? _("TLS, except volumes over iSCSI or NVMe/TCP") : "TLS",
        },
    ];
    return [
        card(_("Cluster settings"), { key: "settings" }, table({ label: _("Cluster settings"), columns: COLUMNS, rows, key: row => row.title })),
        card(_("Support bundle"), { key: "bundle", actions: supportBundleButton() },
            h("p", { class: "note" }, _("The cluster's state, and this host's configuration, logs and devices, for a bug report."))),
    ];
}

const mayHaveStandby = status => "standby_manager" in status && status.nodes > 1 && !(status.managers?.length > 1);

const standbyRow = status => ({
    title: _("Standby manager"),
    help: status.standby_manager
        ? `${standby.copyText(status.standby_copy)} ${standby.takeoverText(status)}`
        : _("For a cluster with two heads and no tiebreaker."),
    value: status.standby_manager ? hostLink(status.standby_manager) : _("None"),
    change: withErrorReport(() => standby.set(status)),
});

function change({ title, help, member, signature, choices, options }, current) {
    const valueOf = ({ chosen }) => choices.find(([value]) => String(value) === chosen)[0];
    openDialog({
        title,
        button: _("Save"),
        values: { chosen: String(current) },
        fields: () => [{ name: "chosen", label: _("Value"), kind: "select", help, options: choices.map(([value, text]) => [String(value), text]) }],
        request: values => ({ object: ROOT, member, signature, values: [valueOf(values)] }),
        command: values => ["cluster", "set", ...options(valueOf(values))],
        success: () => _("Saved the setting"),
    });
}

/** It also works while vastskyd or the manager is down. */
export const supportBundleButton = () => button(_("Create support bundle"), () => openDialog({
    title: _("Support bundle"),
    button: _("Download"),
    intro: () => [
        h("p", null, _("The archive has no volume data, keys or passwords. It has names and addresses, so read it before you share it.")),
        h("p", null, _("Logs and devices are included only with administrative access. Repeat this on the manager and on each affected host.")),
    ],
    command: () => ["report"],
    submit: downloadBundle,
}));

async function downloadBundle() {
    const archive = await cockpit.spawn(["vastskyctl", "report", "-"], { binary: true, superuser: "try", err: "message" })
        .catch(error => Promise.reject(new ApiError("Failed", format(_("vastskyctl failed: $0"), error.message))));
    const href = URL.createObjectURL(new Blob([archive], { type: "application/gzip" }));
    const name = ["vastsky-report", store.host?.node, new Date().toISOString().replace(/[-:]|\.\d+/g, "")].filter(Boolean).join("-");
    Object.assign(document.createElement("a"), { href, download: `${name}.tar.gz` }).click();
    setTimeout(() => URL.revokeObjectURL(href), REVOKE_MS);
}
