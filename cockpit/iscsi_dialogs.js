// Dialogs that export a volume by iSCSI to machines outside the cluster.

import { properties } from "./components.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format, repeatOption, splitList } from "./format.js";
import { send } from "./jobs.js";
import { remarksView } from "./remarks.js";
import { whileServed } from "./service_dialogs.js";
import { refresh } from "./store.js";
import { volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

export function configure(volume) {
    const isExported = volume.initiators.length > 0;
    const before = { initiators: volume.initiators.join(" "), address: volume.served_address ?? "" };
    // Only what the user has changed is sent, so that it does not undo another administrator's change.
    const changes = ({ initiators, address }) => ({
        initiators: splitList(initiators).join(" ") === before.initiators ? [] : splitList(initiators),
        address: address === before.address ? "" : address, no_address: Boolean(before.address) && !address,
    });
    const request = values => {
        const { initiators, ...options } = changes(values);
        return volumeRequest(volume, "Serve", "as", [initiators], options);
    };
    openDialog({
        title: format(_("iSCSI export of volume $0"), volume.name),
        button: isExported ? _("Save and show credentials") : _("Export"),
        values: before,
        current: whileServed(volume),
        intro: () => h("p", null,
            _("The host that the volume is attached to runs the iSCSI target. Initiators log in with CHAP.")),
        fields: ({ initiators }) => [
            {
                name: "initiators", label: _("Allowed initiators"), incomplete: splitList(initiators).length === 0 && _("Enter at least one IQN."),
                help: _("IQNs separated by spaces, such as iqn.1993-08.org.debian:01:abc."),
            },
            {
                name: "address", label: _("Floating IP address (optional)"), refusals: ["AddressInUse"],
                help: _("Follows the volume on failover, for example 192.0.2.10/24. Defaults to the host's addresses."),
            },
        ],
        request,
        command: values => {
            const { initiators, address, no_address } = changes(values);
            return [
                "volume", "serve", volume.name, ...repeatOption("--initiator", values.initiators ? initiators : ["IQN"]),
                ...(address ? ["--address", address] : []), ...(no_address ? ["--no-address"] : []),
            ];
        },
        submit: async values => { // Serve takes no idempotency key
            const { reply: [target], warnings } = await send(request(values));
            refresh();
            return [credentials(target), remarksView({ warnings })];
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
