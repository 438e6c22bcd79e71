// The Load page: the busiest volumes, hosts and disks of the whole cluster.

import * as api from "./api.js";
import { banner, card, hostLink, link, message, volumeLink } from "./components.js";
import { h } from "./dom.js";
import { format, number } from "./format.js";
import { currentLoad, loadColumns } from "./load.js";
import { sortedTable } from "./table.js";

const _ = cockpit.gettext;

const MAX_ROWS = 20;

const HOST_COLUMN = { title: _("Host"), sortBy: row => row.node, cell: row => hostLink(row.node) };

export const load = () => api.nodes();

export function view({ nodes }) {
    const current = currentLoad();
    if (!current)
        return h("p", { class: "loading", role: "status" }, _("Measuring…"));
    const measured = kind => [...current[kind].values()];
    const hosts = (kind, inUse) => [
        ...measured(kind), ...nodes.filter(node => inUse(node) && !current[kind].has(node.id)).map(({ id }) => ({ id, node: id })),
    ];
    return [
        current.unknown.length > 0 && banner("unsure", _("Some of the load is unknown"),
            h("ul", null, current.unknown.slice(0, MAX_ROWS).map(each => h("li", { key: each }, message(each))))),
        section(_("Load by volume"), "volumes", measured("volumes"),
            { title: _("Volume"), sortBy: row => row.name, cell: row => volumeLink(row.name) }, HOST_COLUMN),
        section(_("Volume load by host"), "heads", hosts("heads", node => node.attached > 0), HOST_COLUMN),
        section(_("Disk load by host"), "storage", hosts("storage", node => node.disks > 0), HOST_COLUMN),
        section(_("Load by disk"), "disks", measured("disks"),
            { title: _("Disk"), sortBy: row => row.name, cell: row => link(["disks", row.id], {}, row.name) }, HOST_COLUMN),
        h("p", { class: "note", key: "note" },
            _("Measured while this page is open. The load of a disk includes rebuilds, scrubs and zeroing.")),
    ];
}

const section = (label, kind, rows, ...columns) => card(label, { key: kind }, rows.length === 0
    ? h("p", { class: "note" }, _("None"))
    : [
        h("div", { class: "load" }, sortedTable({
            label, columns: [...columns, ...loadColumns(kind)], rows, key: row => row.id,
            initial: { sort: _("IOPS"), descending: true }, limit: MAX_ROWS,
        })),
        rows.length > MAX_ROWS && h("p", { class: "note" }, format(_("And $0 more."), number(rows.length - MAX_ROWS))),
    ]);
