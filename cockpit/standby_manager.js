// The standby manager: its state, and the dialogs that set it and that make it take over.

import * as api from "./api.js";
import { button, code, message } from "./components.js";
import { ROOT, call } from "./dbus.js";
import { openDialog, withErrorReport } from "./dialog.js";
import { h } from "./dom.js";
import { format, number, timestamp } from "./format.js";
import { notifyResult } from "./notifications.js";
import { refresh } from "./store.js";

const _ = cockpit.gettext;

const NAMES_MAX = 10;
const COPY_STATES = {
    synchronized: _("Its copy of the records is synchronized."),
    copying: _("It is copying the records."),
    outdated: _("Its copy of the records is outdated."),
};

export const copyText = state => COPY_STATES[state] ?? state;

export const takeoverText = status => status.automatic_takeover
    ? _("A takeover is automatic.")
    : _("After a crash of the manager, a takeover must be confirmed on the standby manager.");

export const fenceDevices = node => node.fence_devices
    ?.map(({ agent, tested }) => tested ? agent : format(_("$0 (untested)"), agent)).join(", ");

export async function set(status) {
    const { nodes } = await api.nodes();
    const heads = nodes.filter(node => node.roles.includes("head") && node.id !== status.manager);
    openDialog({
        title: _("Standby manager"),
        button: _("Save"),
        values: { chosen: status.standby_manager || (heads[0]?.id ?? "") },
        intro: () => h("p", null,
            _("In a cluster with two heads, the standby manager keeps a copy of the manager's records, and can take over. A third host as a tiebreaker is safer.")),
        fields: ({ chosen }) => [{
            name: "chosen", label: _("Host"), kind: "select",
            options: [["", _("None")], ...heads.map(node => [node.id, node.id])],
            help: !chosen && status.standby_manager && _("The fence devices are removed too."),
        }],
        request: ({ chosen }) => ({ object: ROOT, member: "SetStandbyManager", signature: "s", values: [chosen] }),
        command: ({ chosen }) => ["cluster", "set", ...(chosen ? ["--standby-manager", chosen] : ["--no-standby-manager"])],
        success: () => _("Saved the setting"),
    });
}

/** For a host that has lost its manager. A manager that has booted may wait for its standby. */
export const takeOverButton = host => Boolean(host?.standby_manager)
    && (host.node === host.standby_manager || host.roles.includes("manager"))
    && button(_("Take over"), withErrorReport(takeOver), { kind: "danger" });

async function takeOver() {
    const [plan] = await call(ROOT, "TakeOver", "", [], { dry_run: true });
    if (!plan.changed) {
        announce(plan);
        return;
    }
    const force = plan.risks.length > 0;
    const question = force ? _("Is $0 off, and do you accept these risks?") : _("Has $0 been off since then?");
    openDialog({
        title: format(_("Take over from $0"), plan.other),
        button: _("Take over"),
        dangerous: true,
        values: { confirmed: false },
        intro: () => [...describe(plan), h("p", null, h("strong", null, format(question, plan.other)))],
        fields: () => [{ name: "confirmed", label: _("Yes, I have checked that"), kind: "checkbox", required: true }],
        command: () => ["cluster", "take-over", ...(force ? ["--force"] : [])],
        submit: async () => {
            const [taken] = await call(ROOT, "TakeOver", "", [], { force });
            announce(taken);
            return taken.needs_recovery && recoveryNote();
        },
    });
}

function announce({ node }) {
    notifyResult(format(_("$0 is the manager"), node));
    refresh();
}

function nameSome(names, total = names.length) {
    const listed = names.slice(0, NAMES_MAX).join(", ");
    return total > NAMES_MAX ? format(_("$0 and $1 more"), listed, number(total - NAMES_MAX)) : listed;
}

const recoveryNote = () => h("p", null,
    _("This host's records are outdated, so this command must follow the takeover:"), " ", code("vastskyctl cluster recover"));

function describe({ other, last_answer, complete_until, risks, volumes, volume_count, unavailable, needs_recovery }) {
    const sentence = (text, ...values) => h("p", null, format(text, ...values));
    return [
        last_answer > 0 && sentence(_("$0 last answered at $1."), other, timestamp(last_answer)),
        risks.length > 0
            ? h("ul", null, risks.map(risk => h("li", { key: risk }, message(risk))))
            : sentence(_("If it kept running after $0, it may have writes that this host lacks."), timestamp(complete_until)),
        volumes.length > 0 && sentence(_("Volumes at risk: $0."), nameSome(volumes, volume_count)),
        unavailable.length > 0 && sentence(_("Unavailable for lack of an in-sync copy: $0."), nameSome(unavailable)),
        needs_recovery && recoveryNote(),
    ];
}
