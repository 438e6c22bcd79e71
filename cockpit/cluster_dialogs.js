// Dialogs that create, join or stop a cluster, and choose its managers.

import * as api from "./api.js";
import { ROOT, callWithRemarks } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format, repeatOption, splitList } from "./format.js";
import { notifyResult } from "./notifications.js";
import { joinToken } from "./spellings.js";
import { refresh } from "./store.js";

const _ = cockpit.gettext;

const MANAGER_COUNTS = [1, 3, 5];

export async function create() {
    const defaults = await api.defaultAddresses("vastsky");
    openDialog({
        title: _("Create a cluster"),
        button: _("Create"),
        values: { name: "vastsky", multi: false, addresses: "" },
        intro: ({ multi }) => [
            h("p", null, _("This host becomes the first host and the manager of a new cluster.")),
            !multi && defaults.length > 0 && h("p", null,
                format(_("Other hosts will reach it at $0. This address must be static."), defaults.join(", "))),
        ],
        fields: ({ multi, addresses }) => [
            { name: "name", label: _("Cluster name"), required: true },
            {
                name: "multi", label: _("More hosts will join"), kind: "checkbox",
                help: multi
                    ? _("The copies of a volume are placed on different hosts.")
                    : _("On a single host, the copies of a volume are placed on different disks."),
            },
            multi && {
                name: "addresses", label: _("Addresses of this host"), help: _("One static address for each data network."),
                incomplete: splitList(addresses).length === 0 && _("Enter at least one address."),
            },
        ],
        command: ({ name, multi, addresses }) => ["cluster", "init",
            ...(multi ? repeatOption("--address", splitList(addresses)) : ["--single"]), "--name", name || "NAME"],
        submit: async ({ name, multi, addresses }) => {
            const options = multi ? { addresses: splitList(addresses) } : { single: true };
            const { warnings } = await callWithRemarks(ROOT, "InitCluster", "s", [name], options);
            notifyResult(format(_("Created cluster $0"), name), { warnings });
            refresh();
        },
        goTo: () => ["disks"],
    });
}

export function join() {
    openDialog({
        title: _("Join a cluster"),
        button: _("Join"),
        values: { token: "", addresses: "" },
        intro: () => h("p", null, _("To get a token, open Hosts on a member of the cluster and choose Add a host.")),
        fields: () => [
            { name: "token", label: _("Token"), kind: "secret", required: true, normalize: joinToken },
            {
                name: "addresses", label: _("Addresses of this host"),
                help: _("One for each data network, in the cluster's order. Defaults to the configured addresses."),
            },
        ],
        command: ({ addresses }) => ["join", "-", ...repeatOption("--address", splitList(addresses))],
        submit: async ({ token, addresses }) => {
            const options = addresses.trim() ? { addresses: splitList(addresses) } : {};
            const { reply: [joined], warnings } = await callWithRemarks(ROOT, "JoinCluster", "s", [token.trim()], options);
            notifyResult(format(_("Joined cluster $0"), joined.cluster_name), { warnings });
            refresh();
        },
    });
}

export function stop() {
    openDialog({
        title: _("Stop the cluster"),
        button: _("Stop"),
        dangerous: true,
        intro: () => [
            h("p", null, _("All volumes and services go offline. Stop the programs that use them first, and wait for the job to finish before you shut the hosts down.")),
            h("p", null, _("The cluster starts when all hosts have rebooted, or when you end the maintenance of one.")),
        ],
        request: () => ({ object: ROOT, member: "StopCluster" }),
        command: () => ["cluster", "stop"],
    });
}

export function setManagers(nodes) {
    const current = nodes.filter(node => node.roles.includes("manager"));
    const eligible = nodes.filter(node => node.state === "online" || current.includes(node));
    openDialog({
        title: _("Managers"),
        button: _("Save"),
        values: { chosen: current.map(node => node.id) },
        intro: () => h("p", null,
            _("Failover and rebuilds need a manager. Three managers tolerate the loss of one host, and five the loss of two.")),
        fields: values => [{
            name: "chosen", label: _("Hosts"), kind: "checkboxes", options: eligible.map(node => [node.id, node.id]),
            error: !MANAGER_COUNTS.includes(values.chosen.length) && _("Select one, three or five."),
        }],
        request: ({ chosen }) => ({ object: ROOT, member: "SetManagers", signature: "as", values: [chosen] }),
        command: ({ chosen }) => ["cluster", "set", ...repeatOption("--manager", chosen)],
    });
}
