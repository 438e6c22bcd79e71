// The fields of a dialog's form, and the reasons why their values cannot be sent.

import { h } from "./dom.js";
import { format } from "./format.js";

const _ = cockpit.gettext;

/** A field is an object with:
 *   name, label, help
 *   kind         "text", "multiline", "secret", "file", "checkbox", "select" or "checkboxes". The last two take
 *                `options`, pairs of value and text; "checkboxes" keeps the order of selection
 *   fields       makes it a row of short fields
 *   content      is shown instead of an input
 *   normalize    converts the input to the value; by default, a text is trimmed
 *   warning      replaces `help`
 *   error        why the value is wrong. It is shown at once
 *   incomplete   why the value is not sufficient yet. It is shown when the user submits the form
 *   required     makes an empty value incomplete
 *   confirms     the value is no part of the request, so the dry run does not wait for it
 *   refusals     the codes of vastskyd's errors that are about this field
 */
export const allFields = fields => fields.filter(Boolean).flatMap(each => each.fields ?? each);

const REQUIRED = { checkbox: _("Select this to continue."), checkboxes: _("Select at least one."), select: _("Choose one.") };

const isBlank = value => !value || String(value).trim() === "";

/** Returns why the field keeps the form from being sent, if it does. */
export const faultOf = ({ name, kind, error, incomplete, required }, values) =>
    error || (required && isBlank(values[name]) && (REQUIRED[kind] ?? _("Fill in this field."))) || incomplete;

/** Makes the user type `phrase` before something is destroyed. */
export const confirmationField = (phrase, { confirmation }, shown = phrase) => ({
    name: "confirmation", label: format(_("Type $0 to confirm"), shown), confirms: true,
    incomplete: confirmation !== phrase && format(_("Type exactly $0."), shown),
});

/** `form` has the `values`, the `typed` texts, the names of the fields that were `marked` by a submission,
 * `change(values, typed)`, and possibly a `refusal` with the `name` of its field and a `view`. */
export function fieldView(field, form) {
    const { name, label, kind = "text", options, fields, content, help, warning, normalize } = field;
    const id = `field-${name}`;
    const value = Object.hasOwn(form.typed, name) ? form.typed[name] : form.values[name];
    const convert = normalize ?? (input => kind === "text" ? input.trim() : input);
    const change = input => form.change({ [name]: convert(input) }, { [name]: input });
    const fault = form.marked.has(name) ? faultOf(field, form.values) : field.error;
    const refusal = !fault && form.refusal?.name === name && form.refusal.view;
    const text = fault || warning || help;
    const helpId = refusal ? refusal.attributes.id : text ? `${id}-help` : null;
    const below = refusal || (text && h("p", { id: helpId, class: fault || warning ? "invalid" : "note" },
        text, fault && !field.error && help && h("span", { class: "note" }, " ", help)));
    const invalid = { "aria-invalid": fault || refusal ? "true" : null };
    const common = { id, "aria-describedby": helpId, ...invalid };
    if (content)
        return h("div", { class: "field", key: id }, content);
    if (fields)
        return h("fieldset", { class: "field", key: id, "aria-describedby": helpId }, h("legend", null, label),
            h("div", { class: "field-row" }, fields.map(each => fieldView(each, form))), below);
    if (kind === "file")
        return h("div", { class: "field", key: id }, h("label", { for: id }, label),
            h("input", { ...common, type: "file", onchange: async event => change(await fileText(event.target.files[0])) }), below);
    if (kind === "checkbox")
        return h("div", { class: "field checkbox", key: id },
            h("input", { ...common, type: "checkbox", checked: value, onchange: event => change(event.target.checked) }),
            h("label", { for: id }, label), below);
    if (kind === "checkboxes")
        return h("fieldset", { class: "field", key: id, "aria-describedby": helpId },
            h("legend", null, label),
            options.map(([each, title]) => h("div", { class: "checkbox", key: each },
                h("input", {
                    id: `${id}-${each}`, type: "checkbox", checked: value.includes(each), ...invalid,
                    onchange: event => change(
                        event.target.checked ? [...value, each] : value.filter(other => other !== each)),
                }),
                h("label", { for: `${id}-${each}` }, title))),
            below);
    const input = kind === "select"
        ? h("select", { ...common, value, onchange: event => change(event.target.value) },
            options.map(([each, title]) => h("option", { value: each, key: each }, title)))
        : h(kind === "multiline" ? "textarea" : "input", {
            ...common, type: { text: "text", secret: "password" }[kind], value, spellcheck: "false",
            "aria-required": field.required ? "true" : null, autocomplete: kind === "secret" ? "new-password" : "off",
            autocapitalize: "none", oninput: event => change(event.target.value),
        });
    return h("div", { class: "field", key: id }, h("label", { for: id }, label), input, below);
}

/** Reads the start of a UTF-8 or UTF-16 file, without NULs. The result is empty only if no file is chosen. */
const fileText = file => !file ? "" : new Promise(resolve => {
    const reader = new FileReader();
    reader.onloadend = () => resolve(reader.result?.replaceAll("\0", "") || "?");
    reader.readAsText(file.slice(0, 128 * 1024));
});
