// Shows and sets the group of a volume: a main volume, and the volumes that follow it.

import { button, commaList, note, volumeLink } from "./components.js";
import { openDialog } from "./dialog.js";
import { h } from "./dom.js";
import { format } from "./format.js";
import { followField, volumeRequest } from "./volume_dialogs.js";

const _ = cockpit.gettext;

export const groupProperties = ({ follows, followers }) => [
    [_("Follows"), follows && volumeLink(follows)],
    [_("Followers"), followers?.length > 0 && commaList(followers.map(volumeLink))],
];

/** Appears beside the volume's name in lists. */
export const groupNote = ({ follows, followers }) => follows
    ? note(" ", format(_("follows $0"), follows))
    : followers?.length > 0 && note(" ", _("main volume"));

export const followButton = volume => button(_("Follow"), () => setFollow(volume), {
    blocker: volume.followers.length > 0 && _("A main volume cannot follow another volume"),
    needs: volumeRequest(volume, "SetFollow", "s", [""]),
});

function setFollow(volume) {
    openDialog({
        title: format(_("Main volume of $0"), volume.name),
        button: _("Save"),
        values: { follow: volume.follows },
        intro: () => h("p", null, _("Leave the field empty to make the volume independent.")),
        fields: ({ follow }) => [followField(follow)],
        request: ({ follow }) => volumeRequest(volume, "SetFollow", "s", [follow]),
        command: ({ follow }) => ["volume", "set", volume.name, ...(follow ? ["--follow", follow] : ["--no-follow"])],
        success: ({ follow }) => follow
            ? format(_("Volume $0 follows $1"), volume.name, follow)
            : format(_("Volume $0 is independent"), volume.name),
    });
}
