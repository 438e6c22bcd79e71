# Mounts and unmounts the volume.

# `mounted` exists while the mount point is ours.
mount_start() {
    if ! is_mounted "$MOUNT"; then
        # DEVICE may have been removed, and its number given to another volume.
        [[ ! -e $SETTINGS/fenced ]] || fail "this head was fenced while it served the volume"
        check_mount_point
        prepare_file_system
        check_mount_point # again, because a check of the file system can take hours
        [[ $TYPE != ext? ]] || check_quotas
        [[ -z $SMB_GROUP ]] || tune_for_share
        # smbd's sandbox needs the directory of the versions even while there are none.
        must "create the mount point" mkdir -p "$MOUNT" ${SMB_GROUP:+"$VERSIONS"}
        : >"$SETTINGS/mounted"
        must "mount the file system" mount -t "$TYPE" -o "$MOUNT_OPTIONS" "$DEVICE" "$MOUNT"
    fi
    [[ -e $SETTINGS/mounted ]] || fail "another file system is mounted at $MOUNT"
    [[ -z $ADOPTED_PART ]] || check_part
    [[ -z $OWNER ]] || set_owner
    [[ -z $SMB_GROUP ]] || prepare_share
    prepare_record
    bind_units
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
}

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
    prepare_record
    bind_units
    # Neither the duration of the rest nor its failure may keep clients from the services.
    [[ -e $SETTINGS/started ]] || return 0
    mount_versions
    grow_file_system
}

mount_stop() {
    [[ -e $SETTINGS/mounted ]] || return 0
    SNAPSHOTS='' mount_versions
    release_other_mounts
    # A snapshot keeps the mount busy for a moment.
    local pause_s
    for pause_s in 0.2 0.8 2; do
        ! is_mounted "$MOUNT" || unmount 2>/dev/null || sleep "$pause_s"
    done
    ! is_mounted "$MOUNT" || must "unmount $MOUNT" unmount
    UNITS='' bind_units
    [[ -n $KEEPS_MOUNT_POINT ]] || rmdir "$MOUNT" ${SMB_GROUP:+"$VERSIONS"} || true
    rm "$SETTINGS/mounted"
}

# A fenced volume's mount point must be free for the next attachment, whoever still uses it.
unmount() {
    local lazy=()
    [[ ! -e $SETTINGS/fenced ]] || lazy=(--lazy)
    umount --no-canonicalize "${lazy[@]}" "$MOUNT"
}
