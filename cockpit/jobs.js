// Sends change requests and tracks their jobs. A job that fails within seconds is reported to its
// dialog, a later failure as a notification.

import { ApiError, call } from "./dbus.js";
import { format } from "./format.js";
import { jobTitle } from "./labels.js";
import { notifyError, notifySuccess } from "./notifications.js";
import { refresh } from "./store.js";

const _ = cockpit.gettext;

const FOREGROUND_S = 3;
const BACKGROUND_S = 30;

// A request is `{ object, member, signature, values, options }`; see `call`.
const send = ({ object, member, signature, values, options }, extra) =>
    call(object, member, signature, values, { ...options, ...extra });

/** Further requests would fail the same way, possibly each after a timeout. */
export const affectsAll = error => /^(Denied|Absent|Unreachable)/.test(error.code);

/** The request itself is the cause, and not the connection or the user's rights. */
export const isRefusal = error =>
    ["Invalid", "NotFound", "Exists", "Busy", "Conflict", "NoSpace", "AddressInUse"].includes(error?.code);

/** Throws the error that vastskyd would reply with. Changes nothing. */
export async function dryRun(request) {
    await send(request, { dry_run: true });
}

/** Sends the request, and shows `success` if it completes within seconds. Calls `onDone` when its
 * job has succeeded. */
export async function execute(request, idempotency_key, success, onDone) {
    const { failures, running, succeeded } = await executeAll([request], () => idempotency_key);
    if (failures.length)
        throw failures[0].error;
    if (running === 0)
        notifySuccess(success);
    succeeded.then(count => count === running && onDone?.());
}

/** Sends the requests one at a time, since vastskyd limits a client's concurrent calls. Returns the
 * `failures`, each `{ request, error }`, the number of jobs that are still `running`, and a promise
 * of how many of these have `succeeded`. */
export async function executeAll(requests, idempotencyKey) {
    const failures = [];
    const started = [];
    for (const request of requests) {
        if (failures.some(({ error }) => affectsAll(error))) {
            failures.push({ request, error: new ApiError("Cancelled", _("Not attempted")) });
            continue;
        }
        try {
            const [path] = await send(request, { idempotency_key: idempotencyKey(request) });
            if (path)
                started.push([request, path]);
        } catch (error) {
            failures.push({ request, error });
        }
    }
    refresh();
    const deadline_ms = performance.now() + FOREGROUND_S * 1000;
    const running = [];
    for (const [request, path] of started) {
        try {
            const job = await wait(path, Math.max(0, deadline_ms - performance.now()) / 1000);
            if (job.state === "running")
                running.push(path);
            else if (job.state === "failed")
                throw jobError(job);
        } catch (error) {
            failures.push({ request, error });
        }
    }
    refresh();
    return { failures, running: running.length, succeeded: track(running) };
}

async function wait(path, wait_s) {
    const [job] = await call(path, "Wait", "d", [wait_s]);
    return job;
}

async function track(paths) {
    let succeeded = 0;
    for (const path of paths) {
        let job;
        try {
            do
                job = await wait(path, BACKGROUND_S);
            while (job.state === "running");
        } catch {
            continue; // the page reports that vastskyd is down, and lists the job when it is back
        }
        refresh();
        if (job.state === "failed" && job.error_code !== "Cancelled")
            notifyError(format(_("$0 failed"), jobTitle(job)), jobError(job));
        succeeded += Number(job.state === "done");
    }
    return succeeded;
}

const jobError = job => new ApiError(job.error_code, job.message, job.hint);
