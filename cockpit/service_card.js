// The card and dialogs for a volume that its host mounts: for services, a share or an object store.

import * as api from "./api.js";
import { badge, banner, button, card, message, properties, time } from "./components.js";
import { ApiError } from "./dbus.js";
import { openDialog, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format, number, repeatOption, splitList } from "./format.js";
import { serviceState } from "./labels.js";
import { storeLink } from "./object_pages.js";
import { adopt } from "./share_dialogs.js";
import { shareLink } from "./share_pages.js";
import { volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

const STORE_PART = /-(index|set-\d+)$/;

/** The properties that all kinds of services have. */
export const serviceProperties = ({ service }) => service ? [
    [_("State"), badge(serviceState(service))],
    [_("Clients"), (service.address || service.kind === "iscsi") && number(service.clients)],
    [_("Waiting for"), service.pending_unit],
    [_("Restarts in the last hour"), service.restarts > 0 && number(service.restarts)],
    [_("Last restart"), service.restarts > 0 && [time(service.restarted), h("div", null, message(service.restart_cause))]],
] : [];

export const serviceProblem = ({ service }) =>
    service?.problem && banner("bad", serviceState(service)[0], h("p", null, message(service.problem)));

export function serviceCard(volume) {
    const { service } = volume;
    if (!service) {
        const actions = [
            button(_("Set up"), () => configure(volume), { needs: volumeRequest(volume, "ServeMount") }),
            button(_("Share over NFS or SMB"), withErrorReport(() => adopt(volume)),
                { needs: { ...volumeRequest(volume, "Share", "s", [""]), incomplete: true } }),
        ];
        return card(_("Mounted services"), { key: "service", actions },
            h("p", { class: "note" }, _("The volume's host can mount it, and run services that follow it on failover.")));
    }
    const [title, owner] = {
        share: [_("Share"), shareLink(volume.name)],
        store: [_("Object store"), storeLink(volume.name.replace(STORE_PART, ""))],
    }[service.kind] ?? [_("Mounted services")];
    const actions = !owner && [
        button(_("Settings"), () => configure(volume)),
        button(_("Stop services"), () => stop(volume), { kind: "danger", needs: volumeRequest(volume, "StopServing") }),
    ];
    return card(title, { key: "service", actions },
        serviceProblem(volume),
        properties(
            [_("Name"), owner],
            ...serviceProperties(volume),
            [_("Floating IP address"), service.address],
            [_("Host network"), service.host_network && _("Yes")],
            [_("Gateway"), service.gateway],
            [_("Mount point"), h("code", null, service.mount_point)],
            [_("Mount options"), service.mount_options?.join(",")],
            [_("Owner"), service.owner],
            [_("Services"), service.units.map(each => h("div", { key: each }, each))],
            [_("Last change undone"), service.undone && message(service.undone)]));
}

/** Returns the `current` function of a form that sends only its edited fields, from which a removed
 * service would be created again without its other settings. */
export const whileServed = volume => async () => {
    if (volume.service && !(await api.volume(volume.id)).service)
        throw new ApiError("Conflict", format(_("Volume $0 is no longer served."), volume.name), _("Close this dialog, and set it up again."));
};

const MOUNT_OPTIONS = ["noatime", "nodiratime", "lazytime", "noexec", "usrquota", "grpquota", "prjquota"];

function configure(volume) {
    const { units = [], address = "", owner = "", host_network = false, mount_options = [] } = volume.service ?? {};
    const defaultPath = `/srv/vastsky/${volume.name}`;
    const mount_point = volume.service && volume.service.mount_point !== defaultPath ? volume.service.mount_point : "";
    const joined = options => [...options].sort().join(",");
    // Only what the user has changed is sent, so that it does not undo another administrator's change.
    const settings = values => ({
        units: String(splitList(values.units)) === String(units) ? [] : splitList(values.units),
        no_units: units.length > 0 && splitList(values.units).length === 0,
        address: values.address === address ? "" : values.address, no_address: Boolean(address) && !values.address.trim(),
        owner: values.owner.trim() === owner ? null : values.owner.trim(), mkfs: values.mkfs,
        ...values.host_network === host_network ? {} : { host_network: values.host_network },
        ...values.mount_point === mount_point ? {} : { mount_point: values.mount_point },
        ...joined(values.mount_options) === joined(mount_options) ? {} : { mount_options: joined(values.mount_options) },
    });
    openDialog({
        title: format(_("Mounted services of volume $0"), volume.name),
        button: _("Save"),
        values: { units: units.join(" "), address, host_network, mount_point, mount_options, owner, mkfs: false },
        current: whileServed(volume),
        intro: () => h("p", null, _("The host that the volume is attached to mounts it, and then starts the services.")),
        fields: () => [
            !volume.follows && {
                name: "units", label: _("Services (optional)"),
                help: _("systemd units separated by spaces, such as my-db.service. Each host must list them in serve.units."),
            },
            {
                name: "address", label: _("Floating IP address (optional)"), refusals: ["AddressInUse"],
                help: _("With its prefix length, such as 192.0.2.10/24. Without the host's network, the services have only this address."),
            },
            { name: "host_network", label: _("Use the host's network, firewall and routes"), kind: "checkbox" },
            {
                name: "mount_point", label: _("Mount point (optional)"),
                help: format(_("By default $0. Any other path must be listed in serve.mount_points on each host. A change restarts the services."), defaultPath),
            },
            { name: "mount_options", label: _("Mount options"), kind: "checkboxes", options: MOUNT_OPTIONS.map(each => [each, each]) },
            { name: "owner", label: _("Owner (optional)"), help: _("The user who owns the mount point on every host.") },
            !volume.service && { name: "mkfs", label: _("Create an ext4 file system if the volume is empty"), kind: "checkbox" },
        ],
        request: values => ({ ...volumeRequest(volume, "ServeMount"), options: settings(values) }),
        command: values => ["volume", "serve", volume.name, "--mount", ...mountArguments(settings(values))],
        success: () => format(_("Saved the services of volume $0"), volume.name),
    });
}

const mountArguments = ({ units, no_units, address, no_address, host_network, mount_point, mount_options, owner, mkfs }) => [
    repeatOption("--unit", units), no_units && "--no-units", address && ["--address", address],
    no_address && "--no-address", owner !== null && ["--owner", owner], mkfs && "--mkfs",
    host_network && "--host-network", host_network === false && "--no-host-network",
    mount_point !== undefined && ["--mount-point", mount_point], mount_options !== undefined && ["--mount-options", mount_options],
].filter(Boolean).flat();

function stop(volume) {
    openDialog({
        title: format(_("Stop the services of volume $0"), volume.name),
        button: _("Stop services"),
        dangerous: true,
        intro: () => h("p", null, _("Clients are disconnected, and the volume is unmounted. Its data is kept, but the settings of its services are deleted.")),
        request: () => volumeRequest(volume, "StopServing"),
        command: () => ["volume", "serve", volume.name, "--stop"],
        success: () => format(_("Stopped the services of volume $0"), volume.name),
    });
}
