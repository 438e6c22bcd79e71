// Small building blocks of the pages: icons, badges, cards, bars and messages.

import { compact } from "./api.js";
import { h, render } from "./dom.js";
import { format, timeAgo, timestamp } from "./format.js";
import { notifyResult } from "./notifications.js";
import { UNCHECKED, refusalOf } from "./refusals.js";

const _ = cockpit.gettext;

const ICONS = {
    good: "M8 0a8 8 0 100 16A8 8 0 008 0zm3.9 5.3L7 11.6 3.9 8.7l1.2-1.3 1.7 1.5 3.6-4.7z",
    busy: "M8 0a8 8 0 100 16A8 8 0 008 0zm-.9 3h1.8v4.6l3 1.8-.9 1.5-3.9-2.3z",
    warning: "M8 .8L.3 15h15.4zM7.1 5.5h1.8v5H7.1zm0 6.2h1.8v1.8H7.1z",
    bad: "M5 0h6l5 5v6l-5 5H5l-5-5V5zm2.1 3.5v6h1.8v-6zm0 7.3v1.8h1.8v-1.8z",
    info: "M8 0a8 8 0 100 16A8 8 0 008 0zM7.1 3.4h1.8v1.8H7.1zm0 3.1h1.8v6H7.1z",
    unsure: "M8 0a8 8 0 100 16A8 8 0 008 0zM5.2 5.6C5.2 4 6.4 3 8 3s2.9 1 2.9 2.5c0 1.9-2 2.1-2 3.6H7.1c0-2.4 2-2.6 2-3.6 0-.5-.4-.9-1.1-.9-.7 0-1.1.4-1.1 1zM7.1 10.6h1.8v1.9H7.1z",
    plain: "M8 1a7 7 0 100 14A7 7 0 008 1zm0 1.6a5.4 5.4 0 110 10.8A5.4 5.4 0 018 2.6z",
};

/** Icons are decorative: the text beside them says the same. */
export function icon(kind) {
    return h("svg", { class: `icon ${kind}`, viewBox: "0 0 16 16", "aria-hidden": "true" },
        h("path", { d: ICONS[kind], "fill-rule": "evenodd" }));
}

export const badge = ([text, kind]) => h("span", { class: "badge" }, icon(kind), h("span", null, text));

export const href = (path, options = {}) => `#${cockpit.location.encode(path, compact(options))}`;

export const link = (path, options, ...children) => h("a", { href: href(path, options) }, children);

export const hostLink = name => link(["hosts", name], {}, name);
export const standbyLink = name => name === "any" ? _("Any suitable host") : hostLink(name);
export const volumeLink = name => link(["volumes", name], {}, name);

/** Separates the items with commas. */
export const commaList = items => items.map((item, index) => [index > 0 && ", ", item]);

/** `kind` is "primary", "danger" or "link". With a `blocker`, the button looks disabled, and a click
 * shows that reason. The same holds for the refusal of `needs`: the least demanding request of its
 * dialog, or a list of alternatives. */
export function button(text, onclick, { kind = "", label = null, blocker = null, needs = null } = {}) {
    blocker ||= needs && refusalOf(...[needs].flat());
    return h("button", {
        type: "button", class: kind, "aria-label": label, disabled: blocker === UNCHECKED, "aria-disabled": blocker ? "true" : null,
        title: blocker || null, onclick: blocker ? () => explain(label ?? text, blocker) : onclick,
    }, text);
}

/** A tooltip would reach neither the keyboard nor a touch screen. */
function explain(action, reason) {
    const element = document.createElement("dialog");
    element.setAttribute("aria-labelledby", "dialog-title");
    element.addEventListener("close", () => element.remove());
    render(element,
        h("h2", { id: "dialog-title" }, format(_("$0 (not possible now)"), action)),
        h("p", null, message(reason)),
        h("div", { class: "buttons" }, button(_("Close"), () => element.close(), { kind: "primary" })));
    document.body.append(element);
    element.showModal();
}

/** A button in a table row. Its label for screen readers includes the row's `name`. */
export const rowButton = (text, name, onclick, options = {}) =>
    button(text, onclick, { label: format(_("$0: $1"), text, name), ...options });

/** Links to another Cockpit page. Returns null if its package is not installed. */
export function cockpitLink(path, text) {
    const isInstalled = Object.hasOwn(cockpit.manifests ?? {}, path.split("/")[1]);
    return isInstalled ? button(text, () => cockpit.jump(path), { kind: "link" }) : null;
}

/** A command, which wraps between words only. */
export const code = text => h("code", null, text.split(" ").map((word, index) =>
    [index > 0 && " ", h("span", { class: "word" }, word)]));

// Only fixed nouns are capitalised, because a message may begin with a user's name for something.
const FIRST_NOUN = /^(node|host|volume|disk|snapshot|segment|share|backup|object|set|the|a|no) /;

const TERMS = {
    head: _("The host that a volume is attached to"),
    leg: _("One copy on one disk; with parity, one part of the data"),
    segment: _("A part of a volume that is placed separately"),
};
// After these nouns, the word is a user's name for something.
const NODE = /(^|\b(?:volume|share|store|host|target|node) |[ (])node(?=s?(?:[ ,;)]|$))/g;
const TERM = /( )((?:head|leg|segment)s?)(?=[ ,;:)]|$)/;

/** Uses the page's word for a node, and explains the terms that its labels avoid. */
const plainWords = text => text
    .replace(NODE, (all, before) => before.length > 1 ? all : `${before}host`)
    .replace(/\b(its|last) head\b/g, "$1 host")
    .split(TERM).map((part, index) => index % 3 === 2 ? h("abbr", { title: TERMS[part.replace(/s$/, "")] }, part) : part);

/** A message of vastskyd, with `commands` set as code. Most volumes have only segment 0. */
export function message(original) {
    const text = /segment [1-9]/.test(original) ? original : original.replace(/(^|: )segment 0: /, "$1");
    const parts = text.split("`").flatMap((part, index) => index % 2 ? code(part) : plainWords(part));
    return FIRST_NOUN.test(text) ? [parts[0][0].toUpperCase() + parts[0].slice(1), ...parts.slice(1)] : parts;
}

/** A command with a button that copies it. navigator.clipboard would need HTTPS. */
export const copyable = (text, name) => h("span", { class: "actions" }, code(text), rowButton(_("Copy"), name, ({ target }) => {
    getSelection().selectAllChildren(target.previousSibling);
    if (document.execCommand("copy"))
        notifyResult(_("Copied"));
}));

/** Hides what is rarely needed until the user expands it. */
export const more = (title, ...children) => h("details", { class: "more", key: title }, h("summary", null, title), children);

/** Secondary text beside a value. */
export const note = (...children) => h("span", { class: "note" }, children);

export const time = value => h("time", { title: timestamp(value) }, timeAgo(value));

export const isEmpty = value => !value || value.length === 0;

/** A description list of `[name, ...value]`. Entries without a value are left out. */
export function properties(...entries) {
    return h("dl", null, entries.filter(([, value]) => !isEmpty(value)).map(([name, ...value]) =>
        h("div", { key: name }, h("dt", null, name), h("dd", null, value))));
}

export function card(title, { key = null, actions = null } = {}, ...children) {
    return h("section", { class: "card", key, "aria-label": title },
        h("div", { class: "card-header" }, h("h2", null, title), actions && h("div", { class: "actions" }, actions)),
        children);
}

/** `kind` is that of an icon. */
export function banner(kind, title, ...children) {
    return h("section", { class: `banner ${kind}`, "aria-label": title },
        icon(kind), h("div", null, h("h2", null, title), children));
}

/** Without `fraction` the bar is indeterminate. */
export const progressBar = (fraction, label) => h("progress", { max: "1", value: fraction, "aria-label": label });

/** Draws parts of a whole, each `{ value, kind }`. Needs a legend. It is SVG, because Cockpit's
 * content security policy forbids inline styles. */
export function stackedBar(parts) {
    const total = parts.reduce((sum, part) => sum + part.value, 0);
    let x = 0;
    const rectangles = parts.filter(part => part.value > 0).map(({ value, kind }) => {
        const width = 100 * value / total;
        x += width;
        return h("rect", { class: kind, x: x - width, width, height: 1 });
    });
    return h("svg", { class: "stack", viewBox: "0 0 100 1", preserveAspectRatio: "none", "aria-hidden": "true" },
        rectangles);
}

/** Links to the first and the next page of a list. */
export const pager = (path, options, next) => (options.after || next) && h("p", { class: "actions" },
    options.after && link(path, { ...options, after: "" }, _("First page")),
    next && link(path, { ...options, after: next }, _("Next page")));

/** Links that each set `options[name]`. A choice is `[value, ...label]`. */
export function filterTabs(path, options, name, choices) {
    return h("ul", { class: "filters" }, choices.map(([value, ...label]) => h("li", { key: value },
        h("a", {
            href: href(path, { ...options, after: "", [name]: value }),
            "aria-current": (options[name] ?? "") === value ? "true" : null,
        }, label))));
}
