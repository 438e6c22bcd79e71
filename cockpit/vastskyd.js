// Calls vastskyd's D-Bus interface, and makes plain values and errors of its answers.

const NAME = "org.vastsky.Vastsky1";
export const ROOT = "/org/vastsky/Vastsky1";
const INTERFACES = {
    nodes: "Node", disks: "Disk", volumes: "Volume", attachments: "Attachment", jobs: "Job",
};

/** An error of vastskyd, or of the way to it. `code` is that of org.vastsky.Vastsky1(5). */
export class Refusal extends Error {
    constructor(code, message, hint = "") {
        super(message);
        this.code = code;
        this.hint = hint;
    }
}

let client = null;
const listeners = new Set();
const tell = member => listeners.forEach(each => each(member));

/** Has `changed` called with the name of each signal of vastskyd, and with "" when another vastskyd, or
 * another connection to it, has taken the place of the last one. */
export function listen(changed) {
    listeners.add(changed);
}

function connection() {
    if (client !== null)
        return client;
    const made = cockpit.dbus(NAME, { bus: "system", superuser: "try" });
    client = made;
    made.addEventListener("close", () => {
        if (client === made) {
            client = null;
            tell("");
        }
    });
    made.addEventListener("owner", () => tell(""));
    made.subscribe({ path_namespace: ROOT }, (_path, _interface, member) => tell(member));
    return made;
}

/** `types` are those of `values`, the arguments before the options. */
export async function call(object, member, types = "", values = [], options = {}) {
    const kind = object.slice(ROOT.length + 1).split("/")[0];
    const name = `${NAME}.${INTERFACES[kind] ?? "Manager"}`;
    const given = [...values, asOptions(options)];
    try {
        const answer = await connection().call(object, name, member, given, { type: `${types}a{sv}` });
        return answer.map(plain);
    } catch (error) {
        throw refusal(error);
    }
}

function asOptions(options) {
    const made = {};
    for (const [name, value] of Object.entries(options)) {
        if (value !== undefined && value !== null)
            made[name] = cockpit.variant(typeOf(value), value);
    }
    return made;
}

function typeOf(value) {
    if (Array.isArray(value))
        return "as";
    if (typeof value === "number")
        return Number.isInteger(value) ? "x" : "d";
    return typeof value === "boolean" ? "b" : "s";
}

/** Takes away the marks of D-Bus's variants, at any depth. */
export function plain(value) {
    if (Array.isArray(value))
        return value.map(plain);
    if (value === null || typeof value !== "object")
        return value;
    if (typeof value.t === "string" && "v" in value)
        return plain(value.v);
    return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, plain(each)]));
}

function refusal(error) {
    const name = error.name ?? "";
    if (name.startsWith(`${NAME}.Error.`)) {
        const [message, ...hint] = (error.message ?? "").split("\n");
        return new Refusal(name.slice(`${NAME}.Error.`.length), message, hint.join("\n"));
    }
    const there = /\.(UnknownMethod|UnknownObject|InvalidArgs|LimitsExceeded|AccessDenied)$/.exec(name);
    return new Refusal(there ? there[1] : "Absent", error.message || error.problem || name);
}

/** Returns the path of the object with this id or name. */
export function pathOf(kind, name) {
    const bytes = [...new TextEncoder().encode(name)];
    const element = bytes.map(byte => {
        const char = String.fromCharCode(byte);
        return /[A-Za-z0-9]/.test(char) ? char : `_${byte.toString(16).padStart(2, "0")}`;
    });
    return `${ROOT}/${kind}/${element.join("")}`;
}
