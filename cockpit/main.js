// The entry point: routing, the header, error states and the colour scheme.

import * as backups from "./backup_pages.js";
import { badge, banner, button, card, cockpitLink, href, message, note, time } from "./components.js";
import { errorText } from "./dialog.js";
import * as disks from "./disk_pages.js";
import { h, render } from "./dom.js";
import * as events from "./events_page.js";
import { format, language } from "./format.js";
import * as hosts from "./host_pages.js";
import * as jobs from "./job_list.js";
import * as load from "./load_page.js";
import { dismiss, dismissTransient, notifications } from "./notifications.js";
import * as objects from "./object_pages.js";
import * as overview from "./overview_page.js";
import * as policies from "./policy_page.js";
import { cancelSearch } from "./search.js";
import * as services from "./service_page.js";
import * as settings from "./settings_page.js";
import * as shares from "./share_pages.js";
import { takeOverButton } from "./standby_manager.js";
import { isStale, refresh, run, setLoader, store } from "./store.js";
import { table } from "./table.js";
import * as volumeList from "./volume_list_page.js";
import * as volume from "./volume_page.js";

const _ = cockpit.gettext;

/** The sections, by the first element of the path. A page has `load(options, name)`,
 * `view(data, options)` and optionally `leave()`. */
const SECTIONS = new Map([
    ["", { title: _("Overview"), list: overview }],
    ["volumes", { title: _("Volumes"), list: volumeList, detail: volume }],
    ["services", { title: _("Services"), list: services }],
    ["shares", {
        title: _("Shares"),
        list: { load: shares.loadList, view: shares.viewList }, detail: { load: shares.loadOne, view: shares.viewOne },
    }],
    ["objects", {
        title: _("Object stores"),
        list: { load: objects.loadList, view: objects.viewList }, detail: { load: objects.loadOne, view: objects.viewOne },
    }],
    ["backups", {
        title: _("Backups"),
        list: { load: backups.loadList, view: backups.viewList },
        detail: { load: backups.loadOne, view: backups.viewOne, leave: backups.leaveOne },
    }],
    ["policies", { title: _("Policies"), list: policies }],
    ["hosts", {
        title: _("Hosts"),
        list: { load: hosts.loadList, view: hosts.viewList }, detail: { load: hosts.loadOne, view: hosts.viewOne },
    }],
    ["disks", {
        title: _("Disks"),
        list: { load: disks.loadList, view: disks.viewList }, detail: { load: disks.loadOne, view: disks.viewOne },
    }],
    ["load", { title: _("Load"), list: load }],
    ["jobs", { title: _("Jobs"), list: jobs }],
    ["events", { title: _("Events"), list: events }],
    ["settings", { title: _("Cluster settings"), list: settings }],
]);

let route = null;

function navigate() {
    const { path: [first, ...rest], options } = cockpit.location;
    const section = SECTIONS.has(first) ? first : "";
    const { title, list, detail } = SECTIONS.get(section);
    const name = detail ? rest.join("/") : "";
    const page = name ? detail : list;
    const isSamePage = route?.page === page && route.name === name;
    if (!isSamePage) {
        route?.page.leave?.();
        cancelSearch();
        dismissTransient();
    }
    route = { section, name, page, options, title };
    setLoader(() => page.load(options, name), isSamePage);
    update();
}

function update() {
    render(document.getElementById("page"),
        header(), notifications.map(notification), h("main", { key: "main" }, content()));
    document.title = `${route.title} – Vastsky`;
    updateMenuStatus();
}

function header() {
    const cluster = store.host?.cluster_name;
    const tabs = [...SECTIONS].map(([section, { title }]) => h("li", { key: section },
        h("a", { href: href(section ? [section] : []), "aria-current": route.section === section ? "page" : null }, title)));
    return h("header", { key: "header" },
        h("h1", { tabindex: "-1" }, cluster ? format(_("Cluster $0"), cluster) : "Vastsky"),
        store.host?.node && h("nav", { "aria-label": _("Cluster pages") }, h("ul", null, tabs)));
}

const sentences = texts => texts.flatMap(each => each.split(/(?<=\.) (?=[A-Z])/)).map(each => h("p", null, message(each)));

const notification = ({ id, kind, title, error, results = [], warnings = [], time_ms }) =>
    h("div", { class: "notification", key: `notification-${id}` },
        banner(kind, title, error && errorText(error), sentences([...results, ...warnings]),
            time_ms && h("p", { class: "note" }, time(time_ms * 1000))),
        button("×", () => dismiss(id), { label: _("Dismiss") }));

function content() {
    const { host, page, error } = store;
    const view = () => isStale() ? staleView(route.page.view(page, route.options)) : route.page.view(page, route.options);
    if (error?.code === "Absent")
        return [daemonDown(error), page && view()];
    if (host && !host.node)
        return overview.welcome();
    if (error?.code === "NotFound") {
        route.page.leave?.();
        return banner("warning", _("Not found"), h("p", null, message(error.message)));
    }
    if (error)
        return [clusterError(error), page ? view() : localView(host)];
    return page ? view() : h("p", { class: "loading", role: "status" }, _("Loading…"));
}

const daemonDown = error => banner("bad", _("vastskyd is not responding on this host"),
    h("p", null, _("Attached volumes keep working, but nothing is repaired on this host until vastskyd runs again.")),
    h("p", null, note(error.message)),
    h("p", { class: "actions" },
        button(_("Try again"), refresh, { kind: "primary" }),
        settings.supportBundleButton(),
        cockpitLink("/system/services#/vastskyd.service", _("Show the service"))));

function clusterError(error) {
    const isUnreachable = error.code === "Unreachable";
    return banner("bad", isUnreachable ? _("The manager is unreachable") : _("The page could not be loaded"),
        errorText(error), isUnreachable && outageNote(store.host),
        h("p", { class: "actions" }, isUnreachable && takeOverButton(store.host), settings.supportBundleButton()));
}

function outageNote(host) {
    const stalled = host?.volumes.filter(each => each.state === "stalled").map(each => each.name) ?? [];
    return [
        h("p", null, host?.node && host.node === host.standby_manager
            ? _("Volumes stay attached. If the manager's host is down, their writes are blocked until it returns or this host takes over.")
            : _("Volumes stay attached.")),
        stalled.length > 0 && h("p", null, h("strong", null, format(_("$0: $1"), _("Writes blocked"), stalled.join(", ")))),
    ];
}

const staleView = view => [
    h("p", { key: "stale" }, h("strong", null, _("This data is out of date.")), " ", _("Last updated:"), " ", time(store.updated_ms * 1000)),
    h("fieldset", { class: "stale", key: "stale-data", disabled: true }, view),
];

const LOCAL_COLUMNS = [
    { title: _("Name"), cell: each => each.name },
    { title: _("State"), cell: each => badge([each.state, each.state === "active" ? "good" : "warning"]) },
    { title: _("Details"), cell: each => each.message && message(each.message) },
];

/** What this host knows without the manager. */
const localView = host => host && [
    host.problems.length > 0 && banner("warning", _("Problems on this host"),
        h("ul", { class: "problems" }, host.problems.map(problem => h("li", { key: problem }, h("div", null, message(problem)))))),
    host.volumes.length > 0 && card(_("Volumes attached to this host"), { key: "local" },
        table({ label: _("Attached volumes"), columns: LOCAL_COLUMNS, rows: host.volumes, key: each => each.id })),
];

let menuStatus = "";

/** Sets the icon beside the page's entry in Cockpit's menu. */
function updateMenuStatus() {
    const health = store.page?.status?.health;
    const isDown = store.error && store.error.code !== "NotFound";
    if (health === undefined && !isDown)
        return;
    const status = isDown
        ? { type: "error", title: _("The page could not be loaded") }
        : health === "ok" ? null : { type: health === "critical" ? "error" : "warning", title: _("The cluster is unhealthy") };
    if (JSON.stringify(status) !== menuStatus) {
        menuStatus = JSON.stringify(status);
        cockpit.transport.control("notify", { page_status: status });
    }
}

const prefersDark = window.matchMedia("(prefers-color-scheme: dark)");

/** Follows Cockpit's setting, or else the system's. */
function applyColourScheme() {
    const style = localStorage.getItem("shell:style") ?? "auto";
    document.documentElement.classList.toggle("dark", style === "dark" || (style === "auto" && prefersDark.matches));
}

document.documentElement.lang = language();
prefersDark.addEventListener("change", applyColourScheme);
window.addEventListener("storage", applyColourScheme);
window.addEventListener("cockpit-style", applyColourScheme);
applyColourScheme();
cockpit.addEventListener("locationchanged", navigate);
navigate();
run(update);
