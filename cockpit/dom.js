// A minimal virtual DOM. Text is never parsed as HTML, and an element that is reused keeps its focus
// and its input.

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "path", "rect"]);
const FIELDS = new Set(["input", "select", "textarea"]);
const INPUT_STATE = ["value", "checked", "indeterminate"];

// The virtual node that each DOM node was last rendered from.
const rendered = new WeakMap();

/** Returns a virtual node. The attribute `key` identifies siblings that may be reordered. */
export function h(tag, attributes, ...children) {
    return { tag, attributes: attributes ?? {}, children: flatten(children) };
}

export function render(parent, ...tree) {
    const focused = document.activeElement;
    patchChildren(parent, flatten(tree));
    if (focused !== document.activeElement && parent.contains(focused))
        focused.focus();
}

function flatten(children) {
    return children.flat(Infinity).filter(each => each || each === 0);
}

const keyOf = value => value?.attributes?.key;

function patchChildren(parent, wanted) {
    const keyed = new Map();
    const keys = new Set(wanted.map(keyOf));
    for (const node of [...parent.childNodes]) {
        const key = keyOf(rendered.get(node));
        if (key === undefined)
            continue;
        if (keys.has(key))
            keyed.set(key, node);
        else
            node.remove(); // first, so that the remaining nodes need not move
    }
    let next = parent.firstChild;
    for (const value of wanted) {
        const key = keyOf(value);
        let node = key === undefined ? next : keyed.get(key);
        if (!isReusable(node, value))
            node = createNode(value);
        if (node === next)
            next = next.nextSibling;
        else
            parent.insertBefore(node, next);
        patch(node, value);
    }
    while (next) {
        const obsolete = next;
        next = next.nextSibling;
        obsolete.remove();
    }
}

function isReusable(node, value) {
    const before = node && rendered.get(node);
    return before !== undefined && before !== null &&
        before.tag === value.tag && keyOf(before) === keyOf(value);
}

function createNode(value) {
    if (value.tag === undefined)
        return document.createTextNode("");
    return SVG_TAGS.has(value.tag)
        ? document.createElementNS(SVG, value.tag)
        : document.createElement(value.tag);
}

function patch(node, value) {
    const before = rendered.get(node);
    rendered.set(node, value);
    if (value.tag === undefined) {
        const text = printable(String(value));
        if (node.nodeValue !== text)
            node.nodeValue = text;
        return;
    }
    for (const name of Object.keys(before?.attributes ?? {})) {
        if (!(name in value.attributes))
            setAttribute(node, name, null);
    }
    const state = FIELDS.has(value.tag) ? INPUT_STATE.filter(name => name in value.attributes) : [];
    for (const [name, each] of Object.entries(value.attributes)) {
        if (!state.includes(name) && each !== before?.attributes[name])
            setAttribute(node, name, each);
    }
    patchChildren(node, value.children);
    for (const name of state) { // after the children, because a select's value needs its options
        if (node[name] !== value.attributes[name])
            node[name] = value.attributes[name];
    }
}

function setAttribute(node, name, value) {
    if (name === "key")
        return;
    if (name.startsWith("on"))
        node[name] = value;
    else if (name.startsWith("aria-") && value !== null && value !== undefined)
        node.setAttribute(name, String(value));
    else if (value === null || value === undefined || value === false)
        node.removeAttribute(name);
    else
        node.setAttribute(name, value === true ? "" : printable(String(value)));
}

/** Replaces control characters and bidirectional overrides. */
function printable(text) {
    return text.replace(/[\p{Cc}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069]/gu,
        each => each === "\n" || each === "\t" ? each : "\ufffd");
}
