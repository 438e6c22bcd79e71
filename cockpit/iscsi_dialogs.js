// Dialogs that export a volume by iSCSI to machines outside the cluster.

import { properties } from "./components.js";
import { call } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format, repeatOption, splitList } from "./format.js";
import { refresh } from "./store.js";
import { volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

export function configure(volume) {
    const isExported = volume.initiators.length > 0;
    const removesAddress = address => Boolean(volume.served_address) && !address.trim();
    const request = ({ initiators, address }) => volumeRequest(
        volume, "Serve", "as", [splitList(initiators)], { address: address.trim(), no_address: removesAddress(address) });
    openDialog({
        title: format(_("iSCSI export of volume $0"), volume.name),
        button: isExported ? _("Save and show credentials") : _("Export"),
        values: { initiators: volume.initiators.join(" "), address: volume.served_address ?? "" },
        intro: () => h("p", null,
            _("The host that the volume is attached to runs the iSCSI target. Initiators log in with CHAP.")),
        fields: () => [
            {
                name: "initiators", label: _("Allowed initiators"),
                help: _("IQNs separated by spaces, such as iqn.1993-08.org.debian:01:abc."),
            },
            {
                name: "address", label: _("Floating IP address (optional)"),
                help: _("Follows the volume on failover, for example 192.0.2.10/24. Defaults to the host's addresses."),
            },
        ],
        valid: ({ initiators }) => splitList(initiators).length > 0,
        request,
        command: ({ initiators, address }) => [
            "volume", "serve", volume.name,
            ...repeatOption("--initiator", initiators.trim() ? splitList(initiators) : ["IQN"]),
            ...(address.trim() ? ["--address", address.trim()] : []),
            ...(removesAddress(address) ? ["--no-address"] : []),
        ],
        submit: async form => { // Serve takes no idempotency key
            const { object, member, signature, values, options } = request(form);
            const [target] = await call(object, member, signature, values, options);
            refresh();
            return credentials(target);
        },
    });
}

const credentials = ({ target, portals, user, secret }) => h("div", { class: "credentials" }, properties(
    [_("Target"), h("code", null, target)],
    [_("Portals"), portals.length
        ? portals.map(each => [h("code", null, each), " "])
        : _("The addresses of the host, once the volume is attached")],
    [_("CHAP user"), h("code", null, user)],
    [_("CHAP secret"), h("code", null, secret)]));

export function stop(volume) {
    openDialog({
        title: format(_("Stop the iSCSI export of volume $0"), volume.name),
        button: _("Stop export"),
        dangerous: true,
        intro: () => h("p", null, _("Connected initiators lose access immediately, and the CHAP secret is discarded.")),
        request: () => volumeRequest(volume, "StopServing"),
        command: () => ["volume", "serve", volume.name, "--stop"],
        success: () => format(_("Stopped the iSCSI export of volume $0"), volume.name),
    });
}
