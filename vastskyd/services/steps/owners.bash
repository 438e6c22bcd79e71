# Gives the files to this head's account of their owner, whose IDs can differ from head to head.

set_owner() {
    local uid gid output status=0 no_space=28
    local change=(python3 -IS "$SETTINGS/owners.py" "$MOUNT" "$(<"$SETTINGS/mounted")")
    if [[ -n $OWNER ]]; then
        uid=$(id -u "$OWNER" 2>/dev/null) || fail "this host has no user $OWNER"
        gid=$(id -g "$OWNER")
        change+=("$OWNER" "$uid" "$gid")
        [[ ! -e $SETTINGS/new-owner ]] || change+=(new)
    elif [[ ! -L $MOUNT/.vastsky-owner-begun ]]; then
        return 0 # there is no interrupted change to undo
    fi
    output=$("${change[@]}" 2>&1) || status=$?
    if ((status == no_space)); then
        # `volume grow` must help, although this step has to succeed before the reload that grows.
        grow_file_system
        must "change the files' owner" "${change[@]}"
    elif ((status)); then
        fail "cannot change the files' owner: $output"
    elif [[ -n $output ]]; then
        printf '%s\n' "$output"
    fi
}
