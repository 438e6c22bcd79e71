# Removes the mounts that units leave behind, as Docker does when it is killed.

release_other_mounts() {
    if [[ -e $SETTINGS/fenced ]]; then
        detach_aliases
    elif [[ -n $UNITS && $(</proc/self/mounts) == *" $MOUNT/"* ]]; then
        unmount_submounts
    fi
}

# Sets the caller's `mounts` to rows of "NUMBER TYPE POINT OPTIONS", the newest first, and `own` to
# the volume's number. Omits those that the volume hides. Paths keep the escapes of mountinfo.
read_mounts() {
    local number point rest
    mounts=() own=''
    while read -r _ _ number _ point rest; do
        [[ $point != "$MOUNT" ]] || own=${own:-$number}
        [[ -n $own || $point != "$MOUNT"/* ]] || continue
        rest=${rest#* - }
        mounts=("$number ${rest%% *} $point ${rest##* }" "${mounts[@]}")
    done <<<"$(</proc/self/mountinfo)"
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
    local mounts own row number type point below=() outside=' '
    read_mounts
    for row in "${mounts[@]}"; do
        read -r number type point _ <<<"$row"
        if [[ $point == "$MOUNT"/* ]]; then
            below+=("$row")
        elif [[ $point != "$MOUNT" ]]; then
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
    [[ -n $(find /proc/[0-9]*/{cwd,root,exe,fd} -maxdepth 1 \( -lname "$MOUNT" -o -lname "$MOUNT/*" \) \
        -print -quit 2>/dev/null) ]]
}

# Detaches bind mounts and overlays outside the mount point, as a power cut would. They fail all I/O,
# and XFS and Btrfs would refuse to mount the volume again beside them.
detach_aliases() {
    local mounts own row number point options covered=' '
    read_mounts
    [[ -n $own ]] || return 0
    for row in "${mounts[@]}"; do
        read -r number _ point options <<<"$row"
        [[ $point/ != "$MOUNT"/* && $covered != *" $point "* ]] || continue
        if [[ $number == "$own" || ,$options == *",upperdir=$MOUNT/"* ]]; then
            unmount_escaped "$point" --lazy || true
        else
            covered+="$point "
        fi
    done
}
