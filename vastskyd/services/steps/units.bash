# Binds the user's units to the volume.

# Its drop-ins replace those in /etc, whose condition may still name a former mount point.
readonly OVERRIDES=/run/systemd/system.control

# Makes the user's units depend on this volume and its followers, and start in the order of UNITS.
bind_units() {
    local path unit previous='' changed=$SETTINGS/changed-units job
    local -A jobs=() # the services of timers and path units, which depend on the volume too
    for unit in $UNITS; do
        is_trigger "$unit" || continue
        job=$(systemctl show --value --property=Unit "$unit")
        [[ $job != *.service || " $UNITS " == *" $job "* ]] || jobs[$unit]=$job
    done
    for path in /run/systemd/system/*.d/"$DROP_IN"; do
        unit=${path#/run/systemd/system/}
        [[ " $UNITS ${jobs[*]} " != *" ${unit%.d/*} "* ]] || continue
        [[ ! -f $OVERRIDES/${unit%/*}/$CONDITION ]] || remove_drop_in "$OVERRIDES/${unit%/*}/$CONDITION"
        remove_drop_in "$path"
    done
    # 0.10.0 has added these to the drop-ins of a volume that 0.9.0 had set up.
    for path in /run/systemd/system/*.d/"51-vastsky-$ID.conf"; do
        remove_drop_in "$path"
    done
    for unit in $UNITS; do
        if is_trigger "$unit"; then # it precedes its service, which may be listed before it
            [[ -z ${jobs[$unit]:-} ]] || bind_unit "${jobs[$unit]}" "$previous" job
            bind_unit "$unit" ''
        else
            bind_unit "$unit" "$previous"
            previous=$unit
        fi
    done
    keep_units_loaded
    reload_units
}

is_trigger() { [[ $1 == *.timer || $1 == *.path ]]; }

# bind_unit UNIT PREVIOUS-UNIT [job]
bind_unit() {
    local path=/run/systemd/system/$1.d/$DROP_IN text
    text=$(drop_in "$@")
    [[ -f $path ]] || stop_unbound "$1"
    write_drop_in "$path" "$text"
    write_drop_in "$OVERRIDES/$1.d/$CONDITION" "$(condition "$MOUNT")"
}

reload_units() {
    [[ -e $changed ]] || return 0
    must "reload systemd's configuration" systemctl daemon-reload
    rm "$changed"
}

# systemd unloads an inactive unit to which no other refers, and forgets that it has skipped it.
keep_units_loaded() {
    local path=/run/systemd/system/vastsky-mount@$ID.service.d/50-units.conf
    if [[ -n $UNITS ]]; then
        write_drop_in "$path" $'[Unit]\n'"Before=$UNITS"
    elif [[ -f $path ]]; then
        remove_drop_in "$path"
    fi
}

# write_drop_in PATH TEXT. This and remove_drop_in create the caller's file `changed`.
write_drop_in() {
    [[ ! -f $1 || $(<"$1") != "$2" ]] || return 0
    : >"$changed"
    mkdir -p "${1%/*}"
    printf '%s\n' "$2" >"$1"
}

remove_drop_in() {
    : >"$changed"
    rm "$1"
    rmdir --ignore-fail-on-non-empty "${1%/*}"
}

# A timer or a package's script may have started the unit since vastskyd stopped it, for example
# during the file system check. It would keep using the files that the mount now hides.
stop_unbound() {
    case $(systemctl show --value --property=ActiveState "$1") in
    inactive | failed) ;;
    *) must "stop $1, which has started without the volume" systemctl stop "$1" ;;
    esac
}

# drop_in UNIT PREVIOUS-UNIT [job]. vastskyd adds the address before it starts the unit. `Before=` lets a
# fenced head remove the address without waiting for the unit. With a job, it would make each restart
# of the service wait until the job has finished.
#
# No setting may give the unit a mount namespace that it would otherwise lack, because that hides
# its mounts from the host (exec_needs_mount_namespace in systemd's src/core/execute.c).
drop_in() {
    local needs="vastsky-mount@$ID.service${IN_NAMESPACE:+ vastsky-net@$ID.service}" shown
    local asked=Type,TriggeredBy,ProtectSystem,ReadOnlyPaths,BindReadOnlyPaths,PrivateMounts,PrivateNetwork
    local follower mounts=("$MOUNT") path
    for follower in ${FOLLOWERS:-}; do
        needs+=" vastsky-mount@${follower%%=*}.service"
        mounts+=("${follower#*=}")
    done
    shown=$'\n'$(systemctl show "--property=$asked" "$1")$'\n'
    printf '%s\n' "[Unit]" "BindsTo=$needs" "After=$needs $2"
    [[ -n ${3:-} ]] || echo "Before=vastsky-address@$ID.service"
    echo "AssertPathExists=!$SETTINGS/fenced"
    # By default, a path unit precedes basic.target, which the mount follows.
    [[ $1 != *.path ]] || echo DefaultDependencies=no
    ! is_trigger "$1" || return 0
    want_sockets
    printf '%s\n' "[Service]" "Environment=VASTSKY_MOUNT=$MOUNT VASTSKY_ADDRESS=${ADDRESS%/*}"
    if has_setting 'ProtectSystem=strict|(Bind)?ReadOnlyPaths=[[:print:]]+'; then
        for path in "${mounts[@]}"; do
            # A unit already has the intended access to an application's own path.
            [[ $path != /srv/vastsky/* ]] || echo "ReadWritePaths=-$path"
        done
    fi
    if [[ -n $IN_NAMESPACE ]]; then
        echo "NetworkNamespacePath=/run/netns/$NAMESPACE"
        # Since systemd 254, a network namespace implies a mount namespace.
        has_setting 'Private(Mounts|Network)=yes' || echo PrivateMounts=no
    fi
    # Runs once per mount, not whenever vastskyd starts the units that are not active.
    [[ -n ${3:-} ]] || ! has_setting Type=oneshot || echo RemainAfterExit=yes
}

# has_setting PATTERN: searches the caller's `shown`, which includes what DynamicUser= implies.
has_setting() { [[ $shown =~ $'\n'($1)$'\n' ]]; }

# vastskyd stops a unit's sockets with it, so the enabled ones must also start with it.
want_sockets() {
    local trigger
    has_setting 'TriggeredBy=([[:print:]]+)' || return 0
    for trigger in ${BASH_REMATCH[2]}; do
        [[ $trigger != *.socket || $(systemctl is-enabled "$trigger") != enabled* ]] || echo "Wants=$trigger"
    done
}
