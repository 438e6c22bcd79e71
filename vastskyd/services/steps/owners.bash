# Maps the IDs of the files' owner, which can differ from head to head, to this head's account.

set_owner() {
    local uid gid output new=() status=0 unfinished=3
    [[ -n $OWNER ]] || return 0
    # A mapped mount hides the stored IDs, and cannot get another map.
    ! is_mounted "$MOUNT" || [[ ,${BASH_REMATCH[2]}, != *,idmapped,* ]] || return 0
    uid=$(id -u "$OWNER" 2>/dev/null) || fail "this host has no user $OWNER"
    gid=$(id -g "$OWNER")
    [[ ! -e $SETTINGS/new-owner ]] || new=(new)
    output=$(run_owners "$OWNER" "$uid" "$gid" "$HOSTNAME" "${new[@]}" 2>&1) || status=$?
    ((status != unfinished)) || unusable "an earlier release was interrupted while it changed the" \
        "files' owners; move the volume to a head that still runs 0.10.0, or mount" \
        "/dev/vastsky/$NAME yourself, correct the owners with chown, and $output"
    ((status == 0)) || fail "cannot mount $MOUNT for the user $OWNER: $output"
    printf %s "$gid" >"$SETTINGS/gid"
}

# Only this head can tell a `chgrp -R` after `groupmod` from one to another group, so it records the
# owner's present gid for the next head. See owner_groups.py.
record_group() {
    local uid gid
    [[ -s $SETTINGS/gid && ! -e $SETTINGS/fenced ]] || return 0
    [[ $(stat -c %g "$MOUNT") != "$(<"$SETTINGS/gid")" ]] || return 0
    IFS=: read -r _ _ uid gid _ < <(timeout 3 getent passwd -- "$OWNER") || return
    [[ $gid == "$(<"$SETTINGS/gid")" ]] || run_owners "$OWNER" "$uid" "$gid" "$HOSTNAME" renumbered
}

run_owners() { python3 -IS "$SETTINGS/owners.py" "$MOUNT" "$(<"$SETTINGS/mounted")" "$@"; }
