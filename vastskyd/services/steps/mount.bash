# Mounts and unmounts the volume.

# `mounted` exists while the mount point is ours. After the mount, it identifies the file system.
mount_start() {
    if ! is_mounted "$MOUNT"; then
        # DEVICE may have been removed, and its number given to another volume.
        [[ ! -e $SETTINGS/fenced ]] || fail "this head was fenced while it served the volume"
        check_mount_point
        prepare_file_system
        check_mount_point # again, because a check of the file system can take hours
        [[ $TYPE != ext? ]] || check_quotas
        [[ $MOUNT_OPTIONS != *compress* || $TYPE == btrfs ]] ||
            unusable "only Btrfs can compress, but the volume contains $TYPE; change --mount-options"
        [[ -z $SMB_GROUP ]] || tune_for_share
        create_mount_point
        : >"$SETTINGS/mounted"
        must "mount the file system" mount_volume
    fi
    claim_mount
    [[ -z $ADOPTED_PART ]] || check_part
    set_owner
    if [[ -n $EXPORTED_AS ]]; then
        prepare_export
    elif [[ -n $SMB_GROUP ]]; then
        prepare_share
    fi
    prepare_record
    bind_units
}

# Linux maps the IDs of ext2 and ext3 only if they are mounted as ext4. That fails if the volume is
# already mounted elsewhere under its own type, which mount(8) then tries.
mount_volume() { mount -t "${TYPE/#ext[23]/ext4,$TYPE}" -o "$MOUNT_OPTIONS" "$DEVICE" "$MOUNT"; }

create_mount_point() {
    if [[ -z $KEEPS_MOUNT_POINT ]]; then
        must "create the mount point" in_open_root create_sealed_mount_point
        return
    fi
    must "create the mount point" create_own_mount_point "$MOUNT"
    # Now, because the mount covers the directory, and the head may crash.
    [[ -n $UNITS ]] || seal_own_mount_point "$MOUNT" || true
    local found
    found=$(first_modifiable "${MOUNT%/*}/")
    [[ -z $found ]] || in_open_root pin_mount_point ||
        fail "${MOUNT%/*} can be modified by an account other than root, and $MOUNT cannot be made" \
            "immutable; let only root write to ${MOUNT%/*}, or choose a mount point outside it"
}

create_own_mount_point() {
    local parent=$1
    # Mount points do not overlap, so a sealed parent was that of a former volume.
    while parent=${parent%/*} && [[ -n $parent ]]; do
        [[ ! -e $SEALED/${parent//\//:} ]] || open_own_mount_point "$parent"
    done
    # systemd refuses DynamicUser= if others can enter this directory.
    if [[ $1 =~ ^/var/(lib|cache|log)/private/ && ! -d ${BASH_REMATCH[0]} ]]; then
        mkdir -m 700 "${BASH_REMATCH[0]}" || return
    fi
    mkdir -p "$1"
}

claim_mount() {
    local mounts own top
    [[ -e $SETTINGS/mounted ]] || fail "another file system is mounted at $MOUNT"
    read_mounts
    [[ -s $SETTINGS/mounted ]] || printf %s "$top" >"$SETTINGS/mounted"
    [[ $top == "$(<"$SETTINGS/mounted")" ]] || fail "another file system is mounted at $MOUNT"
}

# mount(8) would follow a link to a directory that the head does not permit.
check_mount_point() {
    local path=$MOUNT marker other remedy='a bind mount'
    if [[ -n $KEEPS_MOUNT_POINT ]]; then
        remedy='a directory'
        # Two volumes that exchange their mount points may not both have been unmounted yet.
        for marker in "${SETTINGS%/*}"/*/mounted; do
            [[ $marker != "$SETTINGS/mounted" ]] || continue
            other=$(readlink "${marker%/*}/mount") || continue
            [[ $MOUNT/ != "$other"/* && $other/ != "$MOUNT"/* ]] ||
                fail "another volume is still mounted at $other"
        done
    fi
    while [[ -n $path ]]; do
        [[ ! -L $path ]] || fail "the path $path contains a symbolic link; replace it with $remedy"
        path=${path%/*}
    done
    [[ -z $KEEPS_MOUNT_POINT ]] || check_parents
}

# Whoever can write to a parent can replace the rest of the path with a link: see mount_points.py.
# Only the mount point itself can be protected from that, by pin_mount_point.
check_parents() {
    local path=$MOUNT parents=() found
    while path=${path%/*} && [[ -n $path ]]; do
        [[ ! -e $path ]] || parents=("$path" "${parents[@]}")
    done
    ((${#parents[@]})) || return 0
    found=$(first_modifiable "${parents[@]}")
    [[ -n $found ]] || return 0
    [[ $found == "${MOUNT%/*}" && -n $(find "$found" -maxdepth 0 ! -perm -002) ]] ||
        fail "$found can be modified by an account other than root; let only root write to it, or" \
            "choose a mount point that is not below it"
}

first_modifiable() { find "$@" -maxdepth 0 \( ! -uid 0 -o -perm /022 \) -print -quit; }

# Without its quota files, ext4 accepts `usrquota` and `grpquota`, but enforces nothing.
check_quotas() {
    local superblock option
    local -A names=([usrquota]=User [grpquota]=Group [prjquota]=Project)
    [[ $MOUNT_OPTIONS == *quota* ]] || return 0
    read_superblock
    for option in usrquota grpquota prjquota; do
        [[ $MOUNT_OPTIONS != *$option* || $superblock == *"${names[$option]} quota inode:"* ]] ||
            unusable "the file system does not support $option; while it is not mounted, run" \
                "\`tune2fs -Q $option /dev/vastsky/$NAME\`"
    done
}

# For tickle.py. Without lost+found, the service may not tolerate a directory that it cannot read.
prepare_record() {
    local record=$MOUNT/.vastsky
    [[ -n $IN_NAMESPACE${HOST_NETWORK_IP:-} && -z $SMB_GROUP ]] || return 0
    [[ -d $MOUNT/lost+found || -d $record ]] || return 0
    # Packages run `chown -R` on their data directory, but only root's record can be trusted.
    [[ ! -d $record || -O $record ]] || rm -rf --one-file-system "$record" || true
    [[ -e $record ]] || mkdir -m 700 "$record" || true # the volume may be full
}

# An object store must not take over a volume that was named by mistake. Part 0 is the index.
check_part() {
    local id='????????????????????????????????' wanted="set $ADOPTED_PART"
    # shellcheck disable=SC2206
    local found=("$MOUNT/set-$ADOPTED_PART-"$id/)
    if ((ADOPTED_PART == 0)); then
        wanted=index found=("$MOUNT"/postgresql/*/PG_VERSION)
    fi
    ((${#found[@]})) || unusable "the volume is not this part of an object store: it has no $wanted"
}

mount_reload() {
    [[ -z $SMB_GROUP ]] || set_synchronous
    [[ -z $EXPORTED_AS || ! -e $MOUNT.files ]] || check_top_directory
    prepare_record
    bind_units
    # Neither the duration of the rest nor its failure may keep clients from the services.
    [[ -e $SETTINGS/started ]] || return 0
    mount_versions
    grow_file_system
}

mount_stop() {
    [[ ! -e $SETTINGS/mounted ]] || release_mount
    unpin_mount_point
    rm -f "$SETTINGS/mounted" "$SETTINGS/gid"
}

release_mount() {
    [[ -z $EXPORTED_AS ]] || stop_exporting_servers
    record_group || true # for a change since the last poll
    SNAPSHOTS='' mount_versions
    release_other_mounts
    # A snapshot keeps the mount busy for a moment.
    local pause_s
    for pause_s in 0.2 0.8 2; do
        has_own_mount || break
        ! unmount 2>/dev/null || continue
        [[ -z $EXPORTED_AS ]] || disconnect_smb_users "$MOUNT"
        sleep "$pause_s"
    done
    ! has_own_mount || must "unmount $MOUNT" unmount
    UNITS='' bind_units
    [[ -n $KEEPS_MOUNT_POINT ]] || is_mounted "$MOUNT" || in_open_root remove_sealed_mount_point || true
}

has_own_mount() {
    local mounts own top
    is_mounted "$MOUNT" || return 1
    read_mounts
    [[ -n $own ]]
}

# A fenced volume's mount point must be free for the next attachment, whoever still uses it.
unmount() {
    local lazy=()
    [[ ! -e $SETTINGS/fenced ]] || lazy=(--lazy)
    umount --no-canonicalize "${lazy[@]}" "$MOUNT"
}
