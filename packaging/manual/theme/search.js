// Lists the sections that contain all words of the query. hooks.py writes SECTIONS.
"use strict";

const RESULTS_MAX = 50;
const query = (new URLSearchParams(location.search).get("q") ?? "").trim();
const words = query.toLowerCase().split(/\s+/).filter(Boolean);

// Titles count most, then the whole phrase and repetitions. Guides precede the other pages.
function score([url, title, text]) {
    const heading = title.toLowerCase();
    const all = `${heading} ${text.toLowerCase()}`;
    const counts = words.map(word => all.split(word).length - 1);
    if (counts.includes(0))
        return 0;
    const inTitle = words.filter(word => heading.includes(word)).length;
    const points = 8 * inTitle + 4 * all.includes(words.join(" ")) + Math.min(4, ...counts);
    return url.startsWith("guide/") ? 1.5 * points : points;
}

function show([url, title, text]) {
    const element = (name, properties) => Object.assign(document.createElement(name), properties);
    const start = text.lastIndexOf(" ", text.toLowerCase().indexOf(words[0]) - 60) + 1;
    const excerpt = text.slice(start, start + 220);
    const term = element("dt");
    term.append(element("a", { href: url, textContent: title }));
    document.getElementById("results").append(term, element("dd", {
        textContent: `${start ? "…" : ""}${excerpt}${start + excerpt.length < text.length ? "…" : ""}`,
    }));
}

const found = (words.length ? SECTIONS : [])
    .map(section => [score(section), section])
    .filter(([points]) => points > 0)
    .sort(([one], [other]) => other - one);
document.querySelector("input").value = query;
document.getElementById("summary").textContent = words.length
    ? `Sections that contain all words: ${found.length}` : "Enter one or more words.";
found.slice(0, RESULTS_MAX).forEach(([, section]) => show(section));
