// Samples the I/O counters of the volume on the open page, and converts them to rates.

import * as api from "./api.js";
import { redraw } from "./store.js";

const FIRST_INTERVAL_MS = 500;
const INTERVAL_MS = 2000;
const ERROR_INTERVAL_MS = 5000;
// A longer pause, for example while the tab was hidden, leaves a gap in the graphs.
const MAX_PAUSE_MS = 30000;
export const HISTORY_MS = 300000;

/** `{ id, sample, points, error }`, or null. `sample` is the latest reply of GetStatistics. */
let current = null;

export const statisticsOf = volume => current?.id === volume.id ? current : { sample: null, points: [], error: null };

export function startSampling(id) {
    if (current?.id === id)
        return;
    current = { id, sample: null, sampled_ms: 0, points: [], error: null };
    poll(current);
}

export function stopSampling() {
    current = null;
}

async function poll(state) {
    while (state === current) {
        if (!cockpit.hidden) {
            try {
                record(state, await api.statistics(state.id), performance.now());
            } catch (error) {
                Object.assign(state, { sample: null, error });
            }
            redraw();
        }
        const interval_ms = state.error ? ERROR_INTERVAL_MS : state.points.length ? INTERVAL_MS : FIRST_INTERVAL_MS;
        await new Promise(resolve => setTimeout(resolve, interval_ms));
    }
}

function record(state, sample, now_ms) {
    const previous = now_ms - state.sampled_ms <= MAX_PAUSE_MS ? state.sample : null;
    const point = previous && rates(previous, sample);
    if (point || state.points.length)
        state.points.push({ time_ms: now_ms, ...point });
    state.points = state.points.filter(each => now_ms - each.time_ms <= HISTORY_MS);
    Object.assign(state, { sample, sampled_ms: now_ms, error: null });
}

/** Returns the rates between two samples as `[read, write]` pairs, or null if the counters were
 * reset in between. A latency is null if no request completed. */
export function rates(before, after) {
    const delta = name => after[name] - before[name];
    const seconds = delta("clock_s");
    const counters = ["reads", "writes", "read_bytes", "written_bytes"];
    if (after.epoch !== before.epoch || seconds <= 0 || counters.some(name => delta(name) < 0))
        return null;
    // The kernel's totals of milliseconds have 32 bits, and wrap around on a busy device.
    const latency = (total, count) => delta(count) > 0 && delta(total) >= 0 ? delta(total) / delta(count) : null;
    return {
        throughput: [delta("read_bytes") / seconds, delta("written_bytes") / seconds],
        iops: [delta("reads") / seconds, delta("writes") / seconds],
        latency: [latency("read_s", "reads"), latency("write_s", "writes")],
    };
}
