# Removes the mounts that units leave behind, as Docker does when it is killed.

release_other_mounts() {
    local mounts own top
    read_mounts
    [[ -n $own ]] || return 0
    if [[ -e $SETTINGS/fenced ]]; then
        detach_aliases
    elif [[ -n $UNITS && $(</proc/self/mounts) == *" $MOUNT/"* ]]; then
        unmount_submounts
    fi
}

# Sets the caller's `mounts` to rows of "NUMBER TYPE POINT OPTIONS", `top` to "NUMBER TYPE" of the
# uppermost mount at the mount point, and `own` to the volume's number if it is still mounted there.
# Omits the mounts that the volume hides. Paths keep the escapes of mountinfo.
read_mounts() {
    local number point rest recorded
    mounts=() own='' top='' recorded=$(<"$SETTINGS/mounted")
    while read -r _ _ number _ point rest; do
        rest=${rest#*- }
        if [[ $point == "$MOUNT" ]]; then
            top="$number ${rest%% *}"
            [[ $top != "${recorded:-$top}" ]] || own=$number
        fi
        [[ -n $own || $point != "$MOUNT"/* ]] || continue
        mounts+=("$number ${rest%% *} $point ${rest##* }")
    done <<<"$(</proc/self/mountinfo)"
}

# Sets the caller's `copies` to the paths to which the mount has propagated, and from which umount
# removes it too: the same directory in the peers and slaves of its parent (mount_namespaces(7)).
find_copies() {
    local id parent number root point rest group='' place='' child
    local -A roots=() points=() tags=()
    local children=()
    while read -r id parent number root point rest; do
        roots[$id]=${root%/} points[$id]=${point%/} tags[$id]=" ${rest%% - *} "
        [[ $number != "$own" ]] || children+=("$parent $point")
    done <<<"$(</proc/self/mountinfo)"
    for child in "${children[@]}"; do
        read -r parent point <<<"$child"
        [[ $point == "$MOUNT" && ${tags[$parent]:-} =~ " shared:"([0-9]+) ]] || continue
        group=${BASH_REMATCH[1]} place=${roots[$parent]}${point#"${points[$parent]}"}
        break
    done
    copies=()
    for child in "${children[@]}"; do
        read -r parent point <<<"$child"
        [[ $point != "$MOUNT" && ${tags[$parent]:-} =~ " "(shared|master):"$group " ]] || continue
        [[ ${roots[$parent]}${point#"${points[$parent]}"} != "$place" ]] || copies+=("$point")
    done
}

# is_in_copy POINT
is_in_copy() {
    local copy
    for copy in "${copies[@]}"; do
        [[ $1/ != "$copy"/* ]] || return 0
    done
    return 1
}

# unmount_escaped POINT [OPTION]
unmount_escaped() {
    local point
    printf -v point %b "${1//\\/\\0}"
    umount --no-canonicalize "${@:2}" "$point"
}

# Nothing can restore these mounts, so they stay if the volume is known to remain in use. So do
# mounts with data from elsewhere, which the service would lack on another head.
unmount_submounts() {
    local copies row number type point below=() outside=' '
    find_copies
    for row in "${mounts[@]}"; do
        read -r number type point _ <<<"$row"
        if [[ $point == "$MOUNT"/* ]]; then
            below=("$row" "${below[@]}") # the newest first
        elif [[ $point != "$MOUNT" ]] && ! is_in_copy "$point"; then
            [[ $number != "$own" ]] || fail "cannot unmount $MOUNT: it is also mounted at $point"
            outside+="$number "
        fi
    done
    for row in "${below[@]}"; do
        read -r number type point _ <<<"$row"
        [[ $number == "$own" || ($type =~ ^(overlay|tmpfs)$ && $outside != *" $number "*) ]] ||
            fail "cannot unmount $MOUNT: another file system is mounted at $point"
    done
    ! has_programs || return 0
    for row in "${below[@]}"; do
        read -r _ _ point _ <<<"$row"
        unmount_escaped "$point" || true # the caller reports a busy volume
    done
}

has_programs() {
    local path names=(-false)
    for path in "$MOUNT" "${copies[@]}"; do
        names+=(-o -lname "$path" -o -lname "$path/*")
    done
    [[ -n $(find /proc/[0-9]*/{cwd,root,exe,fd} -maxdepth 1 \( "${names[@]}" \) -print -quit 2>/dev/null) ]]
}

# Detaches bind mounts and overlays outside the mount point, as a power cut would. They fail all I/O,
# and XFS and Btrfs would refuse to mount the volume again beside them.
detach_aliases() {
    local index number point options covered=' '
    for ((index = ${#mounts[@]} - 1; index >= 0; index--)); do
        read -r number _ point options <<<"${mounts[index]}"
        [[ $point/ != "$MOUNT"/* && $covered != *" $point "* ]] || continue
        if [[ $number == "$own" || ,$options == *",upperdir=$MOUNT/"* ]]; then
            unmount_escaped "$point" --lazy || true
        else
            covered+="$point "
        fi
    done
}
