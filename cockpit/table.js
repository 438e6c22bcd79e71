// Sortable tables. On a narrow screen each row becomes a card.

import { isEmpty } from "./components.js";
import { h } from "./dom.js";
import { language } from "./format.js";
import { redraw } from "./store.js";

const _ = cockpit.gettext;

/** Renders rows in the given order. A column has:
 *   title        empty for a column of actions
 *   cell(row)    its content
 *   sort         makes it sortable; passed to `onSort`
 *   numeric      aligns it right
 *   highestFirst makes the first click sort in descending order
 *   importance   "minor" hides it on a screen of medium width, and "detail" on a small one
 * `sorting` is `{ sort, descending }`. `selection` is a set of row keys, and adds checkboxes.
 */
export function table({ label, columns, rows, key, sorting = {}, onSort, selection }) {
    const shown = columns.filter(Boolean);
    return h("table", { "aria-label": label, role: "table", class: selection && "selectable" },
        h("thead", { role: "rowgroup" }, h("tr", { role: "row" },
            selection && h("td", { role: "cell", class: "select" }, checkbox(_("Select all"), selection, rows.map(key))),
            shown.map(column => headerCell(column, sorting, onSort)))),
        h("tbody", { role: "rowgroup" }, rows.map(row => h("tr", { key: key(row), role: "row" },
            selection && h("td", { role: "cell", class: "select" }, checkbox(row.name, selection, [key(row)])),
            shown.map((column, index) => bodyCell(column, column.cell(row), index === 0))))));
}

function headerCell({ title, sort, numeric, highestFirst, importance }, sorting, onSort) {
    const isCurrent = Boolean(sort) && sort === sorting.sort;
    const direction = sorting.descending ? "descending" : "ascending";
    const onclick = () => onSort({ sort, descending: isCurrent ? !sorting.descending : Boolean(highestFirst) });
    return h("th", {
        role: "columnheader", scope: "col", "aria-sort": isCurrent ? direction : null,
        class: [sort && "sortable", numeric && "numeric", importance].filter(Boolean).join(" "),
    }, sort ? h("button", { type: "button", onclick }, title) : title || h("span", { class: "sr-only" }, _("Actions")));
}

const bodyCell = ({ title, numeric, importance }, content, isHeader) => h(isHeader ? "th" : "td", {
    role: isHeader ? "rowheader" : "cell", scope: isHeader ? "row" : null, "data-label": title || null,
    class: [isEmpty(content) ? "empty" : numeric && "numeric", importance].filter(Boolean).join(" "),
}, content);

function checkbox(label, selection, keys) {
    const count = keys.filter(key => selection.has(key)).length;
    return h("input", {
        type: "checkbox", "aria-label": label,
        checked: count === keys.length, indeterminate: count > 0 && count < keys.length,
        onchange: ({ target }) => {
            keys.forEach(key => target.checked ? selection.add(key) : selection.delete(key));
            redraw();
        },
    });
}

// The order that the user chose for each table, by its label.
const sortings = new Map();
const collator = new Intl.Collator(language(), { numeric: true });

/** `sortBy(row)` returns a number or text. */
export function sortRows(rows, sortBy, descending) {
    const compare = (a, b) => typeof a === "number" ? a - b : collator.compare(a, b);
    return sortBy ? [...rows].sort((a, b) => (descending ? -1 : 1) * compare(sortBy(a), sortBy(b))) : rows;
}

/** A table that sorts its own rows by a column's `sortBy`, and shows the first `limit`. `initial` is
 * the sorting until the user chooses one. */
export function sortedTable({ label, columns, rows, key, initial = {}, limit }) {
    const sortable = columns.filter(Boolean).map(column => ({ ...column, sort: column.sortBy && column.title }));
    const sorting = sortings.get(label) ?? initial;
    const sortBy = sortable.find(column => column.sort && column.sort === sorting.sort)?.sortBy;
    return table({
        label, columns: sortable, key, sorting,
        rows: sortRows(rows, sortBy, sorting.descending).slice(0, limit),
        onSort: chosen => {
            sortings.set(label, chosen);
            redraw();
        },
    });
}

/** For a `sortedTable` that shows one page of a longer list. */
export const pageSortNote = (options, next) => (options.after || next) &&
    h("p", { class: "note" }, _("Sorting applies to this page of the list only."));
