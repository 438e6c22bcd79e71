// Sends change requests, tracks their jobs, and reports their warnings and results. A job that fails
// within seconds is reported to its dialog, a later failure as a notification.

import { ApiError, call, callWithRemarks } from "./dbus.js";
import { format } from "./format.js";
import { jobTitle } from "./labels.js";
import { dismiss, notifyError, notifyResult } from "./notifications.js";
import { refresh } from "./store.js";

const _ = cockpit.gettext;

const FOREGROUND_S = 3;
const BACKGROUND_S = 30;
// Together, long enough for the manager to move or vastskyd to restart.
const RETRIES = 60;
const RETRY_MS = 2000;
// The result of any other kind can report a problem, such as a service that has not left its host.
const ROUTINE_JOBS = ["create", "delete", "attach", "detach", "snapshot", "grow", "enrol", "share", "target"];

/** A request is `{ object, member, signature, values, options }`; see `callWithRemarks`. */
export const send = ({ object, member, signature, values, options }, extra) =>
    callWithRemarks(object, member, signature, values, { ...options, ...extra });

/** Further requests would fail the same way, possibly each after a timeout. */
export const affectsAll = error => /^(Denied|Absent|Unreachable)/.test(error.code);

/** The request itself is the cause, and not the connection or the user's rights. */
export const isRefusal = error =>
    ["Invalid", "NotFound", "Exists", "Busy", "Conflict", "NoSpace", "AddressInUse"].includes(error?.code);

/** Returns the remarks on the request, or throws the error that vastskyd would reply with. Changes nothing. */
export const dryRun = request => send(request, { dry_run: true });

/** Sends the request, and reports it as `executeAll` does. Throws if it fails within seconds. */
export async function execute(request, idempotency_key, report) {
    const [failure] = await executeAll([request], () => idempotency_key, report);
    if (failure)
        throw failure.error;
}

/** Sends the requests one at a time, since vastskyd limits a client's concurrent calls. Returns the
 * failures of the first seconds, each `{ request, error }`.
 *
 * Warnings appear at once, and the jobs' results when all have ended. `title` names the action, and
 * `success` replaces it for a request without a job. `onDone` runs if everything has succeeded.
 * `isPart`: other requests of the action were refused. */
export async function executeAll(requests, idempotencyKey, { title, success, onDone, isPart = false }) {
    const { failures, started, warnings } = await sendAll(requests, idempotencyKey);
    refresh();
    const deadline_ms = performance.now() + FOREGROUND_S * 1000;
    const done = [];
    const running = [];
    for (const [request, path] of started) {
        try {
            const job = await wait(path, Math.max(0, deadline_ms - performance.now()) / 1000);
            if (job.state === "failed")
                throw jobError(job);
            if (job.state === "running")
                running.push(path);
            else
                done.push(job);
        } catch (error) {
            failures.push({ request, error });
        }
    }
    refresh();
    const finish = (jobs, isComplete, details) => {
        const results = jobs.filter(job => job.message).map(job => requests.length > 1 ? withSubject(job) : job.message);
        const heading = isComplete ? success ?? format(_("$0 (done)"), title) : format(_("$0 (incomplete)"), title);
        if (isComplete || results.length > 0 || details.warnings?.length > 0)
            notifyResult(heading, { results, isRoutine: isComplete && jobs.every(job => ROUTINE_JOBS.includes(job.kind)), ...details });
        if (isComplete)
            onDone?.();
    };
    const hasFailed = isPart || failures.length > 0;
    if (running.length === 0) {
        finish(done, !hasFailed, { warnings });
    } else {
        const notice = notifyResult(format(_("$0 (started)"), title), { warnings, isRunning: true });
        track(running).then(jobs => {
            if (warnings.length === 0)
                dismiss(notice);
            finish([...done, ...jobs], !hasFailed && jobs.length === running.length, { isLate: true });
        });
    }
    return failures;
}

/** Some results, such as that of a scrub, do not name their volume. */
const withSubject = ({ about, message }) => message.split(/[\s,;:]+/).includes(about) ? message : `${about}: ${message}`;

async function sendAll(requests, idempotencyKey) {
    const failures = [];
    const started = [];
    const warnings = new Set();
    for (const request of requests) {
        if (failures.some(({ error }) => affectsAll(error))) {
            failures.push({ request, error: new ApiError("Cancelled", _("Not attempted")) });
            continue;
        }
        try {
            const answer = await send(request, { idempotency_key: idempotencyKey(request) });
            answer.warnings.forEach(each => warnings.add(each));
            if (answer.reply[0])
                started.push([request, answer.reply[0]]);
        } catch (error) {
            failures.push({ request, error });
        }
    }
    return { failures, started, warnings: [...warnings] };
}

async function wait(path, wait_s) {
    const [job] = await call(path, "Wait", "d", [wait_s]);
    return job;
}

/** Reports the jobs that fail, and returns those that succeed. */
async function track(paths) {
    const succeeded = [];
    for (const path of paths) {
        let job;
        try {
            job = await waitForEnd(path);
        } catch (error) {
            notifyError(_("The result of a job is unknown"), new ApiError("Failed", error.message, _("Look for it under Jobs.")));
            if (affectsAll(error))
                break;
            continue;
        }
        refresh();
        if (job.state === "done")
            succeeded.push(job);
        else if (job.error_code !== "Cancelled")
            notifyError(format(_("$0 failed"), jobTitle(job)), jobError(job));
    }
    return succeeded;
}

async function waitForEnd(path) {
    for (let failures = 0; ;) {
        try {
            const job = await wait(path, BACKGROUND_S);
            if (job.state !== "running")
                return job;
            failures = 0;
        } catch (error) {
            if (error.code === "NotFound" || ++failures > RETRIES)
                throw error;
            await new Promise(resolve => setTimeout(resolve, RETRY_MS));
        }
    }
}

const jobError = job => new ApiError(job.error_code, job.message, job.hint);
