// Ranks the manual's sections for a few words or a whole question, with BM25.
"use strict";

const STOP_WORDS = new Set(`a about an and any are as at be by can could do does for from get happen
    happens has have how i if in into is it its make many me much my of on one or our should so that
    the their there this to use want was we what when where which while who why will with would you
    your work works`.split(/\s+/));

// A query's word also finds the other words of its line, which count less.
const SYNONYMS = `host node server machine
    disk drive ssd hdd
    replica copy leg
    remove retire decommission delete
    replace swap
    add enrol enroll join
    grow resize enlarge expand extend increase bigger larger
    shrink smaller reduce
    fail failure die dead crash broken lost down
    upgrade update
    verify test check
    benchmark measure
    trim discard fstrim
    console ui gui dashboard cockpit
    health status
    restore recover recovery undo
    requirement need require prerequisite minimum
    memory ram
    cpu processor core
    corruption corrupt damaged rot bitrot mismatch
    hang hung stall stuck block frozen freeze
    pause downtime long
    cut outage loss
    performance speed fast slow throughput latency iops
    full space capacity
    firewall port
    address ip
    alert notification notify mail email
    monitor monitoring
    shutdown poweroff stop
    reboot restart
    vm guest libvirt kvm
    smb samba cifs windows
    kubernetes k8s csi
    class tier
    rotate renew
    troubleshooting problem error
    two 2
    three 3`;
const SYNONYM_WEIGHT = 0.6;

// The first matching prefix applies. Procedures precede generated references and internals.
const PAGE_WEIGHTS = [
    ["guide/", 1.25], ["reference/changes", 0.5], ["reference/json", 0.5],
    ["reference/", 1.1], ["man/org.", 0.5], ["man/", 0.8], ["internals/", 0.7], ["index.", 0.3], ["", 1],
];
const HEADING_WEIGHT = 1.5;
const PAGE_TITLE_WEIGHT = 0.6;
const PHRASE_WEIGHT = 0.4;
const [BM25_K1, BM25_B] = [1.2, 0.5];

function stem(word) {
    const singular = word.replace(/(?<=..)ies$/, "y").replace(/(?<=..[^su])s$/, "");
    const root = singular.replace(/(?<=.{3})(ing|ed|(?<=.{4})(ment|ation)|(?<=[pt]t)ion|e)$/, "");
    return root.replace(/(?<=...)(.)\1$|(?<=..)([^l])\2$/, "$1$2").replace(/(?<=.{4})e$/, "");
}

function terms(text) {
    const joined = text.toLowerCase().replace(/\bfail(?:s|ed|ing)?[ -]over\b/g, "failover")
        .replace(/\bback(?:s|ed|ing)? up\b/g, "backup").replace(/\bshut(?:s|ting)? down\b/g, "shutdown")
        .replace(/\broll(?:s|ed|ing)? back\b/g, "rollback").replace(/\braid ([156])\b/g, "raid$1")
        .replace(/\b\w+n't\b/g, "cannot").replace(/'s\b/g, "");
    return (joined.match(/[a-z0-9]+/g) ?? []).filter(word => !STOP_WORDS.has(word)).map(stem);
}

function indexOf(sections) {
    return sections.map(section => {
        const heading = terms(section.heading || section.page);
        const body = terms(section.text);
        const counts = new Map();
        for (const term of body)
            counts.set(term, (counts.get(term) ?? 0) + 1);
        return {
            section, heading, counts, length: body.length,
            page: terms(`${section.page} ${section.label}`),
            phrases: ` ${heading.join(" ")} . ${body.join(" ")} `,
            weight: PAGE_WEIGHTS.find(([prefix]) => section.url.startsWith(prefix))[1],
        };
    });
}

// Returns the query's terms, each with its rarity and the weighted terms that can stand for it.
function parse(query, index) {
    const lines = SYNONYMS.split("\n").map(terms);
    const has = (entry, term) => entry.counts.has(term) || entry.heading.includes(term) || entry.page.includes(term);
    return [...new Set(terms(query))].map(term => {
        const others = lines.filter(line => line.includes(term)).flat().filter(other => other !== term);
        const forms = [[term, 1], ...others.map(other => [other, SYNONYM_WEIGHT])];
        const found = index.filter(entry => forms.some(([form]) => has(entry, form))).length;
        return { term, forms, rarity: found ? Math.log(1 + index.length / found) : 0 };
    });
}

function relevance(entry, term, averageLength) {
    const count = entry.counts.get(term) ?? 0;
    const inBody = count * (BM25_K1 + 1) / (count + BM25_K1 * (1 - BM25_B + BM25_B * entry.length / averageLength));
    return inBody / 2 + HEADING_WEIGHT * entry.heading.includes(term) + PAGE_TITLE_WEIGHT * entry.page.includes(term);
}

function score(entry, wanted, averageLength) {
    let [points, matched, total] = [0, 0, 0];
    wanted.forEach(({ term, forms, rarity }, position) => {
        const best = Math.max(...forms.map(([form, weight]) => weight * relevance(entry, form, averageLength)));
        const isInPhrase = position > 0 && entry.phrases.includes(` ${wanted[position - 1].term} ${term} `);
        points += rarity * (best + PHRASE_WEIGHT * isInPhrase);
        matched += best ? rarity : 0;
        total += rarity;
    });
    // A section that has all words, under a heading that consists of them, comes first.
    const asked = wanted.flatMap(({ forms }) => forms.map(([form]) => form));
    const ofHeading = entry.heading.filter(term => asked.includes(term)).length / (entry.heading.length || 1);
    return points && entry.weight * points * (matched / total) * (1 + ofHeading / 3);
}

function rank(query, index) {
    const wanted = parse(query, index);
    const averageLength = index.reduce((sum, entry) => sum + entry.length, 0) / index.length;
    return index.map(entry => [score(entry, wanted, averageLength), entry.section])
        .filter(([points]) => points > 0)
        .sort(([one], [other]) => other - one)
        .map(([, section]) => section);
}
