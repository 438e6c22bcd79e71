// Modal dialogs for changes: a form, what vastskyd's dry run says about it, and the equivalent command.

import { button, code, icon, link, message, note } from "./components.js";
import { randomId } from "./dbus.js";
import { h, render } from "./dom.js";
import { allFields, faultOf, fieldView } from "./fields.js";
import { commandLine } from "./format.js";
import { execute, isRefusal } from "./jobs.js";
import { dismissTransient, notifyError } from "./notifications.js";
import { preview } from "./remarks.js";

const _ = cockpit.gettext;

const DEBOUNCE_MS = 300;
const RECHECK_MS = 2000;
// The minimum pause after a check, as a multiple of its duration.
const RECHECK_BACKOFF = 5;

/** Opens a dialog. `spec` has the following; functions get the current values of the fields.
 *   title, button      texts
 *   dangerous          makes the button red, focuses Cancel, and waits for the first dry run
 *   values             the initial values
 *   current()          loads these values again. Fields that the user has not edited take them, so that
 *                      a request which replaces all settings does not undo another administrator's change
 *   intro()            explains what will happen
 *   fields()           see fields.js. They say why the form cannot be sent
 *   command()          the arguments of the equivalent vastskyctl command
 *   blocker()          why the form cannot be sent, if no single field is the reason
 *   request()          the D-Bus call (see jobs.js), whose dry run is shown
 *   success()          the notification for a call without a job; a job reports its own result
 *   goTo()             the path of the page to open afterwards
 *   onDone()           runs when the call and its job have succeeded, which may be much later
 *   check(_, isComplete)  replaces the dry run. It returns content to show, or throws
 *   submit(_, key, run)  replaces the call. `key` is the idempotency key, and `run(request, key)`
 *                      executes and reports a request. Returned content is shown
 */
export function openDialog(spec) {
    // A button can be clicked again while its dialog's data is being loaded.
    if (document.querySelector("dialog[open] h2")?.textContent === spec.title)
        return;
    dismissTransient();
    new Dialog(spec).open();
}

/** Wraps a click handler that queries the cluster before it opens a dialog. */
export const withErrorReport = open => () => Promise.resolve(open()).catch(
    error => notifyError(_("The dialog could not be opened"), error, { transient: true }));

class Dialog {
    constructor(spec) {
        this.spec = spec;
        this.values = { ...spec.values };
        this.typed = {}; // the contents of text fields, before `normalize`
        this.marked = new Set(); // the names of the fields that have kept a submission from being sent
        this.showsBlocker = false;
        this.key = randomId();
        this.busy = false;
        this.checked = {}; // `content` or `error`
        this.checkNumber = 0;
        this.awaitsCheck = Boolean(spec.dangerous && (spec.check || spec.request));
        this.submitError = null;
        this.result = null;
        this.element = document.createElement("dialog");
    }

    open() {
        const { element } = this;
        const opener = document.activeElement;
        element.setAttribute("aria-labelledby", "dialog-title");
        element.addEventListener("click", event => event.target.closest("a") && element.close());
        element.addEventListener("close", () => {
            this.cancelCheck();
            element.remove();
            (opener?.isConnected && opener !== document.body ? opener : document.querySelector("h1"))?.focus({ preventScroll: true });
        });
        this.show();
        if (!this.spec.dangerous)
            element.querySelector("input, select")?.focus();
        this.scheduleCheck(0);
    }

    show() {
        this.render();
        document.body.append(this.element);
        this.element.showModal();
    }

    fields() {
        return (this.spec.fields?.(this.values) ?? []).filter(Boolean);
    }

    faultyFields() {
        return allFields(this.fields()).filter(each => faultOf(each, this.values));
    }

    /** Whether the request can be built from the values. */
    isComplete() {
        return this.faultyFields().every(each => each.confirms) && !this.spec.blocker?.(this.values);
    }

    async loadCurrent() {
        const current = Object.entries(await this.spec.current?.(this.values) ?? {});
        Object.assign(this.values, Object.fromEntries(current.filter(([name]) => !Object.hasOwn(this.typed, name))));
    }

    change(values, typed = values) {
        Object.assign(this.values, values);
        Object.assign(this.typed, typed);
        this.checked.isRefused = false;
        this.showsBlocker = false;
        this.submitError = null;
        this.key = randomId();
        this.scheduleCheck(DEBOUNCE_MS);
        this.render();
    }

    cancelCheck() {
        clearTimeout(this.timer);
        this.checkNumber += 1;
    }

    scheduleCheck(delay_ms) {
        this.cancelCheck();
        if (this.element.open && (this.spec.check || this.spec.request))
            this.timer = setTimeout(() => this.check(this.checkNumber), delay_ms);
    }

    /** Repeats while the dialog is open, since the cluster changes meanwhile. */
    async check(number) {
        const { spec, values } = this;
        const start_ms = performance.now();
        const checked = {};
        try {
            await this.loadCurrent();
            if (spec.check)
                checked.content = await spec.check(values, this.isComplete());
            else if (this.isComplete())
                checked.content = await preview(withOverride(spec.request(values), values));
        } catch (error) {
            Object.assign(checked, { error, isRefused: isRefusal(error) });
        }
        if (number !== this.checkNumber)
            return;
        // A dry run cannot see every cause of a failure, such as a mounted file system. So an error
        // of the real call is dropped only if the dry runs refused too.
        if (checked.error || this.checked.error)
            this.submitError = null;
        Object.assign(this, { checked, awaitsCheck: false });
        this.render();
        if (!isDenied(checked.error))
            this.scheduleCheck(Math.max(RECHECK_MS, (performance.now() - start_ms) * RECHECK_BACKOFF));
    }

    async submit(event) {
        event.preventDefault();
        if (this.busy || this.awaitsCheck)
            return;
        const faulty = this.faultyFields();
        if (faulty.length > 0 || !this.isComplete() || this.checked.isRefused) {
            faulty.forEach(each => this.marked.add(each.name));
            this.showsBlocker = faulty.length === 0;
            this.render();
            this.focusFault();
            return;
        }
        const { spec, element } = this;
        this.cancelCheck();
        Object.assign(this, { busy: true, submitError: null });
        this.render();
        try {
            await this.loadCurrent();
            const values = { ...this.values };
            const run = (request, key) =>
                execute(withOverride(request, values), key,
                    { title: spec.title, success: spec.success?.(values), onDone: () => spec.onDone?.(values) });
            this.result = await (spec.submit ? spec.submit(values, this.key, run) : run(spec.request(values), this.key));
            if (element.open && spec.goTo)
                cockpit.location.go(spec.goTo(values));
            if (!this.result)
                element.close();
            else if (!element.open)
                this.show(); // a token or a list of failures must not be lost
        } catch (error) {
            this.fail(error);
        }
        this.busy = false;
        this.render();
        if (this.result)
            element.querySelector("button").focus();
        else
            this.focusFault();
    }

    focusFault() {
        const fault = this.element.querySelector("[aria-invalid=true], [role=alert]");
        fault?.focus({ preventScroll: true });
        fault?.scrollIntoView({ block: "center" }); // with its label and its message
    }

    fail(error) {
        if (!this.element.open)
            notifyError(this.spec.title, error);
        this.submitError = error;
        if (error.code === "Unreachable")
            return; // the request may have been executed, so a retry needs the same key
        this.key = randomId();
        this.scheduleCheck(RECHECK_MS);
    }

    render() {
        render(this.element, this.result ? this.resultView() : this.form());
    }

    form() {
        const { spec, values, typed, marked } = this;
        const fields = this.fields();
        const change = this.change.bind(this);
        const blocker = this.showsBlocker && spec.blocker?.(values);
        const error = blocker ? new Error(blocker) : this.submitError ?? this.checked.error;
        const refused = error && allFields(fields).find(each => each.refusals?.includes(error.code) && !faultOf(each, values));
        const faultless = this.faultyFields().every(each => each.confirms || !marked.has(each.name));
        const box = error && errorBox(error, values, change);
        const refusal = refused && { name: refused.name, view: box };
        return h("form", { onsubmit: event => this.submit(event), key: "form", novalidate: true },
            h("h2", { id: "dialog-title" }, spec.title),
            spec.intro && h("div", null, spec.intro(values)),
            fields.map(each => fieldView(each, { values, typed, marked, change, refusal })),
            h("div", { role: "status", class: "checked", key: "checked" },
                this.awaitsCheck ? note(_("Checking…")) : !error && faultless && this.checked.content),
            !refusal && box,
            spec.command && h("div", { class: "command", key: "command" },
                h("span", null, _("Equivalent command:")), " ",
                code(commandLine([...spec.command(values), ...(isAddressForced(values) ? ["--force-address"] : [])]))),
            h("div", { class: "buttons", key: "buttons" },
                h("button", {
                    type: "submit", class: spec.dangerous ? "danger" : "primary",
                    disabled: this.busy || this.awaitsCheck, "aria-busy": this.busy,
                    "aria-describedby": this.checked.isRefused ? "refusal" : null,
                }, spec.button),
                h("button", { type: "button", onclick: () => this.element.close(), autofocus: Boolean(spec.dangerous) },
                    _("Cancel"))));
    }

    resultView() {
        return h("div", { key: "result" },
            h("h2", { id: "dialog-title" }, this.spec.title),
            this.result,
            h("div", { class: "buttons" }, button(_("Close"), () => this.element.close(), { kind: "primary" })));
    }
}

const isAddressForced = ({ address, accepted_address }) => Boolean(address) && address === accepted_address;

const withOverride = (request, values) =>
    isAddressForced(values) ? { ...request, options: { ...request.options, force_address: true } } : request;

function errorBox(error, values, change) {
    return h("div", { id: "refusal", class: "error", role: "alert", tabindex: "-1", key: "error" }, icon("bad"),
        h("div", null, error.code === "NoSpace" ? noSpace(error, change) : errorText(error),
            error.code === "AddressInUse" && h("p", { class: "actions" },
                button(_("Use it anyway"), () => change({ accepted_address: values.address })))));
}

/** The error may have a `summary`, and a `fix` with a `label` and the `values` that would fit. */
const noSpace = ({ summary, fix, message: details }, change) => [
    // If nothing would fit, hosts may be missing rather than space.
    h("p", null, fix ? _("Not enough free space.") : message(details), fix ? " " : h("br"), summary),
    h("p", { class: "actions" },
        fix && button(fix.label, () => change(fix.values)), link(["disks"], {}, _("Show disks"))),
    fix && h("details", null, h("summary", null, _("Details")), message(details)),
];

const isDenied = error => Boolean(error?.code?.startsWith("Denied"));

/** The message and the hint. Cockpit has a switch where vastskyd suggests sudo. */
export function errorText(error) {
    const hint = isDenied(error)
        ? _("Turn on administrative access at the top of the page, and try again.")
        : error.hint && message(error.hint);
    return [h("p", null, message(error.message)), hint && h("p", null, hint)];
}
