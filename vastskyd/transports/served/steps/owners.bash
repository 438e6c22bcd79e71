# Gives the files to this head's account of their owner.

# The owner's uid can differ from head to head. The top directory changes last. Until then, a link
# of root's records the new ids, so that any head can complete an interrupted change.
set_owner() {
    local uid gid old link former=() links=("$MOUNT"/.vastsky-owner-*)
    uid=$(id -u "$OWNER" 2>/dev/null) || fail "this host has no user $OWNER"
    gid=$(id -g "$OWNER")
    old=$(stat -c %u:%g "$MOUNT")
    [[ $old != "$uid:$gid" || ${#links[@]} != 0 ]] || return 0
    for link in "${links[@]}"; do
        [[ ! $(stat -c %u "$link")=$(readlink "$link") =~ ^0=([1-9][0-9]*:[0-9]+)$ ]] ||
            former+=("${BASH_REMATCH[1]}")
    done
    if [[ $old != 0:* ]]; then
        # A full volume must still be served.
        ln -sfT "$uid:$gid" "$MOUNT/.vastsky-owner-$uid:$gid" || true
        flush
        for old in "$old" "${former[@]}"; do
            change_owner "+${old%:*}" "+$uid"
            [[ $old == *:0 ]] || change_owner ":+${old#*:}" ":+$gid"
        done
        flush
    fi
    must "change the owner of $MOUNT" chown "$uid:$gid" "$MOUNT"
    flush
    rm -f "$MOUNT"/.vastsky-owner-* || true
}

# change_owner OLD NEW. Unlike a list of paths, GNU chown's traversal cannot be led out of the
# volume by a directory that is replaced with a symbolic link meanwhile. Rust's can.
change_owner() {
    [[ $1 != "$2" ]] || return 0
    local action=(-maxdepth 1 -exec chown -hR)
    [[ $(chown --version) == *"(GNU coreutils)"* ]] || action=(-execdir chown -h)
    must "change the files' owner" find "$MOUNT" -mindepth 1 "${action[@]}" "--from=$1" "$2" {} +
}
