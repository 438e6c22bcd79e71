// Shows what vastskyd says about a request: the changes that a dry run plans, and warnings.

import { icon, message } from "./components.js";
import { h } from "./dom.js";
import { dryRun } from "./jobs.js";

const _ = cockpit.gettext;

const capitalised = text => text[0].toUpperCase() + text.slice(1);

/** Takes remarks as `callWithRemarks` returns them. */
export function remarksView({ planned = [], settings = [], warnings = [] }) {
    const changes = [
        ...planned.map(each => message(capitalised(each))),
        ...settings.map(each => message(capitalised(each).replace(" -> ", " → "))),
    ];
    return [
        changes.length > 0 && h("div", { class: "planned", key: "planned" },
            h("strong", null, _("Planned changes")), h("ul", null, changes.map(each => h("li", null, each)))),
        warnings.length > 0 && h("div", { class: "warnings", key: "warnings" },
            icon("warning"), h("div", null, warnings.map(each => h("p", null, message(each))))),
    ];
}

/** Shows what the request would do, or throws the error that vastskyd would reply with. */
export const preview = async request => remarksView(await dryRun(request));
