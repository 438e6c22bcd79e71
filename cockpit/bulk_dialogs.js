// Dialogs that apply one action to several volumes. A failure on one does not stop the others.

import { scheduleAll } from "./backup_dialogs.js";
import { icon, message } from "./components.js";
import { ROOT } from "./dbus.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { confirmationField } from "./fields.js";
import { format, number } from "./format.js";
import { affectsAll, dryRun, executeAll } from "./jobs.js";
import { copiesField } from "./layouts.js";
import { preview, remarksView } from "./remarks.js";
import * as snapshots from "./snapshot_dialogs.js";
import { defaultHead, errorNotes, headOptions, listHeads, scrubIntro, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;
const ngettext = cockpit.ngettext;

const names = volumes => volumes.map(volume => volume.name);
const countText = count => format(ngettext("$0 volume", "$0 volumes", count), number(count));

/** Each action has the button's `text`, the volumes that it `appliesTo(volume, selected)`, and
 * `dialog(volumes)`. That returns a spec for `openDialog` whose `request(values, volume)` is for one
 * volume. If its `jointRequest(values)` returns a request, that is sent instead. A volume for which
 * `comesLast(volume)` is true depends on the others, so its request cannot be checked beforehand.
 * If the request for a main volume `includes(follower)`, that follower gets none of its own. */
export const BULK_ACTIONS = [
    {
        text: _("Attach"),
        appliesTo: volume => !volume.head && !volume.origin,
        dialog: async () => {
            const heads = await listHeads();
            return {
                values: { head: defaultHead(heads) },
                fields: () => [{ name: "head", label: _("Host"), kind: "select", options: headOptions(heads) }],
                request: ({ head }, volume) => volumeRequest(volume, "Attach", "s", [head]),
            };
        },
    },
    {
        text: _("Detach"),
        appliesTo: volume => volume.head,
        includes: follower => !follower.shared,
        dialog: volumes => ({
            intro: () => h("p", null, _("A volume that is in use cannot be detached.")),
            request: (_values, volume) => volumeRequest(volume, "Detach"),
            command: () => ["volume", "detach", ...names(volumes)],
        }),
    },
    {
        text: _("Create snapshots"),
        appliesTo: volume => !volume.origin,
        includes: () => true,
        dialog: volumes => ({
            values: { name: "", atomic: false },
            fields: values => [snapshots.nameField(values), {
                name: "atomic", label: _("Create all at one instant"), kind: "checkbox",
                help: _("The snapshots are consistent with each other. Attached volumes must be on one host."),
            }],
            request: ({ name }, volume) => volumeRequest(volume, "Snapshot", "s", [name]),
            jointRequest: ({ name, atomic }) => atomic &&
                { object: ROOT, member: "CreateSnapshotGroup", signature: "ass", values: [volumes.map(volume => volume.id), name] },
            command: ({ name, atomic }) =>
                ["snapshot", "create", ...atomic ? ["--atomic"] : [], ...volumes.map(volume => snapshots.fullName(volume, name))],
        }),
    },
    {
        text: _("Schedule backups"),
        // Replacing a schedule's retention could delete backups.
        appliesTo: volume => !volume.origin && volume.backups?.every(each => !each.every_s),
        dialog: scheduleAll,
    },
    {
        text: _("Change copies"),
        appliesTo: volume => !volume.parity_legs,
        dialog: volumes => ({
            values: { copies: String(Math.max(...volumes.map(volume => volume.copies))) },
            fields: () => [copiesField()],
            request: ({ copies }, volume) => volumeRequest(volume, "SetCopies", "x", [Number(copies)]),
        }),
    },
    {
        text: _("Scrub"),
        appliesTo: volume => volume.head && volume.copies > 1,
        dialog: volumes => ({
            intro: () => scrubIntro(volumes),
            request: (_values, volume) => volumeRequest(volume, "Scrub"),
            command: () => ["volume", "scrub", ...names(volumes)],
        }),
    },
    {
        text: _("Delete"),
        dangerous: true,
        appliesTo: (volume, selected) => ![volume, ...selectedGroup(volume, selected)].some(each => each.head),
        dialog: volumes => {
            const phrase = countText(volumes.length);
            return {
                values: { confirmation: "" },
                intro: () => [errorNotes(volumes), h("p", null, _("Their data and snapshots are deleted permanently."))],
                fields: values => [confirmationField(phrase, values, `"${phrase}"`)],
                comesLast: ({ followers }) => followers?.length > 0 && followers.every(name => names(volumes).includes(name)),
                wholeGroups: true,
                request: (_values, volume) => volumeRequest(volume, "Delete"),
                command: () => ["volume", "delete", ...names(volumes)],
            };
        },
    },
];

/** Opens the action's dialog. Volumes on which it succeeds are removed from the set `selection`. */
export async function openBulkDialog(action, selected, selection) {
    const applicable = selected.filter(volume => action.appliesTo(volume, selected));
    const included = applicable.filter(volume => names(applicable).includes(volume.follows) && action.includes?.(volume));
    const volumes = applicable.filter(volume => !included.includes(volume));
    const skipped = selected.filter(volume => !applicable.includes(volume));
    const spec = await action.dialog(volumes);
    const last = volumes.filter(volume => spec.comesLast?.(volume));
    const first = volumes.filter(volume => !last.includes(volume));
    const requests = values => [...first, ...last].map(volume => ({ ...spec.request(values, volume), volume }));
    // The manager checks this last. Other conflicts have the same name.
    const isExcused = ({ request: { volume }, error }) =>
        last.includes(volume) && error.message.startsWith(`volume ${volume.name} is followed by `);
    const refusals = answers => answers.filter(each => each.error && !isExcused(each));
    const check = async all => {
        const answers = await dryRunAll(all);
        const failures = withTheirGroups(refusals(answers), spec.wholeGroups ? all : []);
        const accepted = answers.filter(each => !failures.some(({ request }) => request === each.request));
        const joined = name => [...new Set(accepted.flatMap(each => each.remarks?.[name] ?? []))];
        // A list of objects without the volumes that could not be checked would mislead.
        const planned = accepted.every(each => each.remarks) ? joined("planned") : [];
        return [
            failures.length > 0 && failureList(_("This would fail for $0 of $1:"), failures, all.length),
            remarksView({ planned, settings: joined("settings"), warnings: joined("warnings") }),
        ];
    };
    const joint = values => spec.jointRequest?.(values);
    const title = format(_("$0: $1"), action.text, countText(volumes.length));
    openDialog({
        ...spec,
        title,
        button: action.text,
        dangerous: action.dangerous,
        intro: () => [
            h("p", null, h("strong", null, names(volumes).join(", "))),
            included.length > 0 && h("p", null, format(_("Followers are included: $0"), names(included).join(", "))),
            skipped.length > 0 && h("p", { class: "note" },
                format(_("Skipped, because the action does not apply: $0"), names(skipped).join(", "))),
            spec.intro?.(),
        ],
        check: (values, isComplete) => isComplete && (joint(values) ? preview(joint(values)) : check(requests(values))),
        submit: async (values, key, run) => {
            if (joint(values)) {
                await run(joint(values), key);
                applicable.forEach(volume => selection.delete(volume.id));
                return null;
            }
            const all = requests(values);
            const members = all.filter(each => spec.wholeGroups && selectedGroup(each.volume, volumes).length > 1);
            const kept = withTheirGroups(refusals(await dryRunAll(members)), members);
            const accepted = all.filter(each => !kept.some(({ request }) => request === each));
            const failures = await executeAll(accepted, each => `${key}:${each.volume.id}`, { title, isPart: kept.length > 0 });
            failures.push(...kept);
            applicable.forEach(volume => selection.delete(volume.id));
            failures.forEach(({ request }) => selection.add(request.volume.id));
            return failures.length > 0 && failureList(_("Failed for $0 of $1:"), failures, volumes.length);
        },
    });
}

/** Returns the selected members of the volume's group; none unless its main volume is selected. */
function selectedGroup(volume, selected) {
    const main = volume.follows || volume.name;
    return names(selected).includes(main) ? selected.filter(each => (each.follows || each.name) === main) : [];
}

/** Adds a failure for each of the requests in whose group another member has failed. */
function withTheirGroups(failures, requests) {
    const volumes = requests.map(each => each.volume);
    const failed = failures.map(({ request }) => request.volume);
    const error = new Error(_("Its group cannot be deleted as a whole."));
    const kept = requests.filter(({ volume }) =>
        !failed.includes(volume) && selectedGroup(volume, volumes).some(each => failed.includes(each)));
    return [...failures, ...kept.map(request => ({ request, error }))];
}

/** Returns each `request` with its `remarks` or its `error`. */
async function dryRunAll(requests) {
    const answers = [];
    for (const request of requests) {
        try {
            answers.push({ request, remarks: await dryRun(request) });
        } catch (error) {
            if (affectsAll(error))
                throw error;
            answers.push({ request, error });
        }
    }
    return answers;
}

const failureList = (heading, failures, total) => h("div", { class: "error" }, icon("bad"), h("div", null,
    h("p", null, format(heading, number(failures.length), countText(total))),
    h("ul", null, failures.map(({ request, error }) =>
        h("li", { key: request.volume.id }, h("strong", null, request.volume.name), ": ", message(error.message))))));
