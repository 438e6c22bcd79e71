// Converts common spellings to those that vastskyd expects. Other text is left for its error message.

const TIME = /^(?:(sun|mon|tue|wed|thu|fri|sat)[a-z]*,?\s+)?(\d\d?)(?:[:.](\d\d)(?::00)?)?\s*(?:([ap])\.?m\.?)?$/i;

/** "2:00", "02:00:00" and "2 am" become "02:00", and "sunday 2pm" becomes "Sun 14:00". */
export function timeOfDay(text) {
    const [, day, hour, minute, half] = TIME.exec(text.trim()) ?? [];
    if (half ? hour < 1 || hour > 12 : !minute)
        return text.trim();
    const hours = half ? hour % 12 + (half.toLowerCase() === "p" ? 12 : 0) : hour;
    const weekday = day ? `${day[0].toUpperCase()}${day.slice(1).toLowerCase()} ` : "";
    return `${weekday}${String(hours).padStart(2, "0")}:${minute ?? "00"}`;
}

/** Replaces netmasks, as in 192.0.2.0/255.255.255.0, by prefix lengths. */
export const networks = text => text.trim().replace(/\/(\d+(?:\.\d+){3})/g, (all, mask) => {
    const bits = mask.split(".").map(each => Number(each).toString(2).padStart(8, "0")).join("");
    return bits.length === 32 && /^1*0*$/.test(bits) ? `/${bits.lastIndexOf("1") + 1}` : all;
});

/** Accepts commas between networks, and the form of exports(5), whose default is read-only. */
export const nfsNetworks = text => networks(text).toLowerCase()
    .replace(/(\S)\(([^()]*)\)/g, (_all, last, options) => `${last}${/\br[ow]\b/.test(options) ? "" : ",ro"},${options}`)
    .replace(/\s*[,;]\s*(?=\d|[\da-f]*:)/g, " ")
    .replace(/,\s+/g, ",")
    .replace(/,(rw|root_squash|no_all_squash|secure|sync|no_subtree_check)\b/g, "");

export const lowerCase = text => text.trim().toLowerCase();

/** Accepts the whole command that shows the token. */
export const joinToken = text => /vsky\d+-\S+/.exec(text)?.[0] ?? text;
