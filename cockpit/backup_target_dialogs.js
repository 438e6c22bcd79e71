// Dialogs that add, change and remove backup targets.

import * as api from "./api.js";
import { properties } from "./components.js";
import { ROOT } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format, number } from "./format.js";
import { passwordFields } from "./share_dialogs.js";
import { newNameField } from "./volume_dialogs.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const ALPHABET = "abcdefghjkmnpqrstuvwxyz23456789"; // as in vastskyctl

// A credential's `name` is its member on D-Bus. `flag` is the option of vastskyctl, which prompts for
// the secrets that have none.
const CA = { name: "ca_certificate", label: _("CA certificate (optional)"), kind: "multiline", flag: "--ca-file" };

/** The types of targets, by the prefix of their URLs. */
const TYPES = new Map([
    ["", {
        title: _("Folder"), credentials: [],
        help: _("An existing folder that is mounted from another machine on every host, such as /mnt/nas/vastsky."),
    }],
    ["s3:", {
        title: "S3", help: format(_("For example $0"), "https://s3.example.com/bucket"),
        credentials: [
            { name: "s3_access_key", label: _("Access key ID"), flag: "--s3-access-key" },
            { name: "s3_secret_key", label: _("Secret access key"), kind: "secret" },
            { name: "s3_region", label: _("Region (optional)"), flag: "--s3-region" },
            CA,
        ],
    }],
    ["sftp:", {
        title: "SFTP", help: format(_("For example $0"), "backup@nas.example.com:/srv/vastsky"),
        credentials: [
            { name: "ssh_key", label: _("Private key, without a passphrase"), kind: "multiline", flag: "--ssh-key-file" },
            {
                name: "ssh_known_hosts", label: _("Public keys of the server"), kind: "multiline",
                help: _("Lines of a known_hosts file, as ssh-keyscan prints them."), flag: "--ssh-known-hosts-file",
            },
        ],
    }],
    ["rest:", {
        title: _("REST server of restic"), help: format(_("For example $0"), "https://backup.example.com:8000/vastsky"),
        credentials: [
            { name: "rest_user", label: _("User name"), flag: "--rest-user" },
            { name: "rest_password", label: _("Password of that user"), kind: "secret" },
            CA,
        ],
    }],
]);

const typeOf = url => [...TYPES.keys()].findLast(prefix => url.startsWith(prefix));
const urlOf = ({ type, location }) => location.trim().startsWith(type) ? location.trim() : type + location.trim();

/** The credentials that were entered for the selected type, each with its `value`. */
const credentialsOf = values => TYPES.get(values.type).credentials
    .map(each => ({ ...each, value: values[each.name].trim() }))
    .filter(each => each.value)
    .map(each => each.kind === "multiline" ? { ...each, value: `${each.value}\n` } : each);

function newPassword() {
    const letters = [...crypto.getRandomValues(new Uint32Array(30))].map(each => ALPHABET[each % ALPHABET.length]);
    return letters.join("").match(/.{5}/g).join("-");
}

/** With an `existing` target, the dialog replaces its URL and credentials. `onDone` continues a
 * task that needs a target. */
export function add(existing = null, onDone = null) {
    const generated = newPassword();
    const type = typeOf(existing?.url ?? "");
    const empty = [...TYPES.values()].flatMap(each => each.credentials).map(({ name }) => [name, ""]);
    openDialog({
        title: existing ? format(_("Change backup target $0"), existing.name) : _("Add a backup target"),
        button: existing ? _("Save") : _("Add"),
        values: {
            ...Object.fromEntries(empty), name: existing?.name ?? "", type, location: existing?.url.slice(type.length) ?? "",
            source: existing ? "enter" : "generate", password: "", repeated: "", stored: false,
        },
        current: existing && (async () => {
            const { url } = (await api.backupTargets()).targets.find(each => each.name === existing.name) ?? existing;
            return { type: typeOf(url), location: url.slice(typeOf(url).length) };
        }),
        intro: () => [
            existing && h("p", null, _("Enter all credentials again. They replace the old ones once they work.")),
            onDone && h("p", null, _("There is no backup target."), " ", _("Add one first.")),
        ],
        onDone,
        fields: values => [
            !existing && { ...newNameField(values.name), refusals: [] }, // it may be the location that exists
            { name: "type", label: _("Type"), kind: "select", options: [...TYPES].map(([prefix, { title }]) => [prefix, title]) },
            { name: "location", label: _("Location"), required: true, help: TYPES.get(values.type).help },
            ...TYPES.get(values.type).credentials,
            !existing && {
                name: "source", label: _("Encryption"), kind: "select",
                options: [["generate", _("Generate a password")], ["enter", _("Enter a password, such as that of existing backups")]],
            },
            ...(values.source === "enter" ? passwordFields(values) : generatedFields(generated)),
        ],
        request: values => ({
            object: ROOT, member: "AddBackupTarget", signature: "sss",
            values: [values.name, urlOf(values), values.source === "enter" ? values.password.trim() : generated],
            options: api.compact({
                credentials: Object.fromEntries(credentialsOf(values).map(({ name, value }) => [name, value])),
                replace: Boolean(existing),
            }),
        }),
        command: values => [
            "backup", "target", "add", values.name || "NAME", values.location.trim() ? urlOf(values) : "URL",
            ...credentialsOf(values).flatMap(({ flag, kind, value }) => flag ? [flag, kind === "multiline" ? "FILE" : value] : []),
            ...(existing ? ["--replace"] : []),
        ],
    });
}

const generatedFields = password => [
    { name: "generated", content: h("div", { class: "credentials" }, properties([_("Password"), h("code", null, password)])) },
    {
        name: "stored", label: _("I have stored this password outside the cluster"), kind: "checkbox", required: true,
        help: _("It is not shown again, and no backup can be restored without it."),
    },
];

export function remove(target) {
    const force = target.volume_count > 0;
    openDialog({
        title: format(_("Remove backup target $0"), target.name),
        button: _("Remove"),
        dangerous: true,
        intro: () => [
            h("p", null, _("The backups are not deleted, but can then be read only with your own copy of the password.")),
            force && h("p", null, format(ngettext(
                "$0 volume is no longer backed up to it.", "$0 volumes are no longer backed up to it.",
                target.volume_count), number(target.volume_count))),
        ],
        request: () => ({
            object: ROOT, member: "RemoveBackupTarget", signature: "s", values: [target.name], options: api.compact({ force }),
        }),
        command: () => ["backup", "target", "remove", target.name, ...(force ? ["--force"] : [])],
        success: () => format(_("Removed backup target $0"), target.name),
        goTo: () => ["backups"],
    });
}
