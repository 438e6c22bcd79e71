// The search field of a list. Its text is the option `match` of the page's URL.

import { compact } from "./api.js";
import { h } from "./dom.js";

const _ = cockpit.gettext;

const DEBOUNCE_MS = 300;

let timer = null;

export const searchBar = (options, ...filters) =>
    h("form", { class: "toolbar", role: "search", key: "filters", onsubmit: event => event.preventDefault() },
        h("label", { for: "match" }, _("Search")),
        h("input", {
            id: "match", type: "search", autocomplete: "off", spellcheck: "false",
            // The URL lags behind the input while the user types.
            ...(timer === null ? { value: options.match ?? "" } : {}),
            oninput: event => search(event.target.value),
        }),
        filters);

export function cancelSearch() {
    clearTimeout(timer);
    timer = null;
}

function search(match) {
    cancelSearch();
    timer = setTimeout(() => {
        timer = null;
        cockpit.location.replace(cockpit.location.path, compact({ ...cockpit.location.options, after: "", match }));
    }, DEBOUNCE_MS);
}

export const matches = (text, { match = "" }) => text.toLowerCase().includes(match.trim().toLowerCase());
