// Calls vastskyd's D-Bus interface, and converts the replies to plain values and errors.

const NAME = "org.vastsky.Vastsky1";
export const ROOT = "/org/vastsky/Vastsky1";
const INTERFACES = {
    nodes: "Node", disks: "Disk", volumes: "Volume", attachments: "Attachment", jobs: "Job",
};

/** `code` is an error name of org.vastsky.Vastsky1(5), or "Absent" if vastskyd is not running. */
export class ApiError extends Error {
    constructor(code, message, hint = "") {
        super(message);
        this.code = code;
        this.hint = hint;
    }
}

// The signals about one call, and the members of its remarks that collect their texts.
const REMARKS = { PlannedChange: "planned", SettingChanged: "settings", Warning: "warnings" };

let client = null;
let acceptsTags = null; // unknown until vastskyd has been asked
/** The remarks of the calls in flight, by their tags. */
const tagged = new Map();
const listeners = new Set();
const emit = member => listeners.forEach(each => each(member));

/** Calls `listener` with the name of each signal, and with "" when vastskyd has restarted or the
 * connection was lost. */
export function onSignal(listener) {
    listeners.add(listener);
}

function connection() {
    if (client !== null)
        return client;
    const opened = cockpit.dbus(NAME, { bus: "system", superuser: "try" });
    client = opened;
    opened.addEventListener("close", () => {
        if (client === opened) {
            client = null;
            emit("");
        }
    });
    opened.addEventListener("owner", () => emit(""));
    opened.subscribe({ path_namespace: ROOT }, (_path, _interface, member, values) => {
        collectRemark(member, values);
        emit(member);
    });
    return opened;
}

onSignal(member => {
    if (member === "")
        acceptsTags = null;
});

/** Cockpit hides the serial numbers of calls, and all tabs of a session receive each other's signals.
 * So a call has a random tag, and the signal Tagged gives its serial number. */
function collectRemark(member, [serial, text]) {
    if (member === "Tagged" && tagged.has(text))
        tagged.get(text).serial = serial;
    else if (Object.hasOwn(REMARKS, member))
        [...tagged.values()].find(each => each.serial === serial)?.[REMARKS[member]].push(text);
}

export function randomId() {
    const bytes = crypto.getRandomValues(new Uint8Array(16));
    return `cockpit-${[...bytes].map(each => each.toString(16).padStart(2, "0")).join("")}`;
}

/** Like `call`, but returns the `reply` with vastskyd's remarks: the changes of objects that a dry run
 * has `planned`, the changed `settings`, and `warnings`. */
export async function callWithRemarks(object, member, signature, values, options) {
    const tag = randomId();
    // A vastskyd of the previous release refuses the option, until it is upgraded and restarted.
    const isTagged = acceptsTags ??= await call(ROOT, "Local", "", [], { tag })
        .then(() => true, error => error.code === "Invalid" ? false : Promise.reject(error));
    const remarks = { planned: [], settings: [], warnings: [] };
    tagged.set(tag, remarks);
    try {
        const reply = await call(object, member, signature, values, isTagged ? { ...options, tag } : options);
        return { reply, ...remarks };
    } finally {
        tagged.delete(tag);
    }
}

/** `signature` describes `values`, the arguments that precede the options. */
export async function call(object, member, signature = "", values = [], options = {}) {
    const kind = object.slice(ROOT.length + 1).split("/")[0];
    const name = `${NAME}.${INTERFACES[kind] ?? "Manager"}`;
    const args = [...values, toVariants(options)];
    try {
        const reply = await connection().call(object, name, member, args, { type: `${signature}a{sv}` });
        return reply.map(unwrap);
    } catch (error) {
        throw toApiError(error);
    }
}

export function toVariants(options) {
    return Object.fromEntries(Object.entries(options)
        .filter(([, value]) => value !== undefined && value !== null)
        .map(([name, value]) => [name, cockpit.variant(signatureOf(value), contentOf(value))]));
}

function contentOf(value) {
    if (Array.isArray(value))
        return value.map(contentOf);
    return typeof value === "object" ? toVariants(value) : value;
}

const isRecordList = value => Array.isArray(value) && typeof value[0] === "object";

function signatureOf(value) {
    if (Array.isArray(value))
        return isRecordList(value) ? "aa{sv}" : "as";
    if (typeof value === "object")
        return "a{sv}";
    if (typeof value === "number")
        return Number.isInteger(value) ? "x" : "d";
    return typeof value === "boolean" ? "b" : "s";
}

/** Replaces variants by their values, recursively. */
function unwrap(value) {
    if (Array.isArray(value))
        return value.map(unwrap);
    if (value === null || typeof value !== "object")
        return value;
    if (typeof value.t === "string" && "v" in value)
        return unwrap(value.v);
    return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, unwrap(each)]));
}

function toApiError(error) {
    const name = error.name ?? "";
    if (name.startsWith(`${NAME}.Error.`)) {
        const [message, ...hint] = (error.message ?? "").split("\n");
        return new ApiError(name.slice(`${NAME}.Error.`.length), message, hint.join("\n"));
    }
    const standard = /\.(UnknownMethod|UnknownObject|InvalidArgs|LimitsExceeded|AccessDenied)$/.exec(name);
    return new ApiError(standard ? standard[1] : "Absent", error.message || error.problem || name);
}

/** Returns the path of the object with this id or name. */
export function objectPath(kind, name) {
    const bytes = [...new TextEncoder().encode(name)];
    const element = bytes.map(byte => {
        const char = String.fromCharCode(byte);
        return /[A-Za-z0-9]/.test(char) ? char : `_${byte.toString(16).padStart(2, "0")}`;
    });
    return `${ROOT}/${kind}/${element.join("")}`;
}
