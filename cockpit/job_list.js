// The Jobs page, and the card of running jobs, with their progress and a dialog to cancel them.

import { allJobs } from "./api.js";
import { badge, button, card, message, note, progressBar, time } from "./components.js";
import { objectPath } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format, number, percent, throughput, timeUntil } from "./format.js";
import { jobTitle } from "./labels.js";
import { matches, searchBar } from "./search.js";
import { table } from "./table.js";

const _ = cockpit.gettext;

const MAX_JOBS = 8;

// Only these kinds of jobs can be cancelled.
const CANCEL_EFFECTS = {
    create: _("The volume is deleted."),
    attach: _("The volume is detached."),
    retire: _("The disk stays in the cluster."),
    rebalance: _("Data that has moved stays where it is."),
    relocate: _("Data that has moved stays where it is."),
    scrub: _("The volume is not affected."),
    salvage: _("Blocks that were copied already stay in the volume."),
    backup: _("Earlier backups are not affected."),
    restore: _("A new volume is deleted. A standby volume keeps its last backup."),
    verify: _("The backups are not affected."),
    prune: _("Data that was already deleted is not restored."),
    target: _("The target is not added or changed."),
    compact: _("The volume is not affected."),
    drain: _("Data that has moved stays where it is."),
    grow: _("The volume keeps its size."),
    maintain: _("The host returns to normal operation."),
    manage: _("The previous managers are restored."),
};

export const jobsCard = jobs => jobs.length > 0 && card(_("Running jobs"), { key: "jobs" },
    h("ul", null, jobs.slice(0, MAX_JOBS).map(job => jobRow(job, true))),
    jobs.length > MAX_JOBS && h("details", null,
        h("summary", null, format(_("$0 more"), number(jobs.length - MAX_JOBS))),
        h("ul", null, jobs.slice(MAX_JOBS).map(job => jobRow(job, false)))));

const cancelRequest = job => ({ object: objectPath("jobs", job.id), member: "Cancel" });

function jobRow(job, isChecked) {
    const title = jobTitle(job);
    const fraction = job.total_bytes ? Math.min(1, job.done_bytes / job.total_bytes) : null;
    const details = [
        fraction !== null && percent(fraction),
        job.rate_bytes && throughput(job.rate_bytes),
        job.expected_end && format(_("finishes $0"), timeUntil(job.expected_end)),
        job.message,
    ];
    return h("li", { key: job.id, class: "job" },
        h("div", null, h("span", null, title), " ", note(details.filter(Boolean).join(" · "))),
        progressBar(fraction, title),
        Object.hasOwn(CANCEL_EFFECTS, job.kind) &&
            button(_("Cancel"), () => cancel(job), { label: format(_("Cancel: $0"), title), needs: isChecked && cancelRequest(job) }));
}

export const load = async () => ({ jobs: await allJobs() });

const result = job => job.state === "done" ? [_("Done"), "good"]
    : job.error_code === "Cancelled" ? [_("Cancelled"), "plain"] : [_("Failed"), "bad"];

const outcome = job => h("div", null,
    job.message && message([job.message, job.hint].filter(Boolean).join("; ")),
    job.commands?.length > 0 && [
        h("p", null, _("To apply the settings of the original, review and run:")),
        h("pre", null, job.commands.join("\n")),
    ]);

const COLUMNS = [
    { title: _("Job"), cell: jobTitle },
    { title: _("State"), cell: job => badge(result(job)) },
    { title: _("Ended"), cell: job => time(job.ended) },
    { title: _("Details"), cell: outcome },
];

export function view({ jobs }, options) {
    const rows = jobs.filter(job => job.state !== "running" && matches(`${jobTitle(job)} ${result(job)[0]} ${job.message}`, options))
        .sort((a, b) => b.ended - a.ended);
    return [
        jobsCard(jobs.filter(job => job.state === "running")),
        card(_("Finished jobs"), { key: "finished" }, searchBar(options),
            rows.length ? table({ label: _("Finished jobs"), columns: COLUMNS, rows, key: job => job.id }) : h("p", null, _("No matches."))),
    ];
}

function cancel(job) {
    openDialog({
        title: format(_("Cancel: $0"), jobTitle(job)),
        button: _("Cancel job"),
        intro: () => h("p", null, CANCEL_EFFECTS[job.kind]),
        request: () => cancelRequest(job),
        command: () => ["job", "cancel", job.id],
        success: () => format(_("Cancelled: $0"), jobTitle(job)),
    });
}
