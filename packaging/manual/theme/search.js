// Shows the best sections for the query. hooks.py writes SECTIONS, and ranking.js orders them.
"use strict";

const RESULTS_MAX = 30;
const EXCERPT_LENGTH = 220;
const query = (new URLSearchParams(location.search).get("q") ?? "").trim();

// Returns the text from the first sentence that has the most words of the query.
function excerpt(text) {
    const wanted = new Set(terms(query));
    const sentences = text.split(/(?<=\.) /);
    const hits = sentences.map(sentence => new Set(terms(sentence).filter(term => wanted.has(term))).size);
    const first = hits.indexOf(Math.max(...hits));
    const rest = sentences.slice(first).join(" ");
    return `${first ? "…" : ""}${rest.slice(0, EXCERPT_LENGTH)}${rest.length > EXCERPT_LENGTH ? "…" : ""}`;
}

function show({ url, page, heading, text }) {
    const element = (name, properties) => Object.assign(document.createElement(name), properties);
    const term = element("dt");
    term.append(element("a", { href: url, textContent: heading ? `${page}: ${heading}` : page }));
    document.getElementById("results").append(term, element("dd", { textContent: excerpt(text) }));
}

const found = query ? rank(query, indexOf(SECTIONS)) : [];
document.querySelector("input").value = query;
document.getElementById("summary").textContent = !query ? "Enter a few words or a question."
    : found.length ? "The best matches come first." : "No section matches.";
found.slice(0, RESULTS_MAX).forEach(show);
