# Binds the user's units to the volume.

# Makes the user's units depend on this volume, and start in the order of UNITS.
bind_units() {
    local path unit previous='' text changed=$SETTINGS/changed-units
    for path in /run/systemd/system/*.d/"$DROP_IN"; do
        unit=${path#/run/systemd/system/}
        [[ " $UNITS " != *" ${unit%.d/*} "* ]] || continue
        : >"$changed"
        rm "$path"
        rmdir --ignore-fail-on-non-empty "${path%/*}"
    done
    for unit in $UNITS; do
        path=/run/systemd/system/$unit.d/$DROP_IN
        text=$(drop_in "$unit" "$previous")
        previous=$unit
        [[ ! -f $path || $(<"$path") != "$text" ]] || continue
        : >"$changed"
        mkdir -p "${path%/*}"
        printf '%s\n' "$text" >"$path"
    done
    [[ -e $changed ]] || return 0
    must "reload systemd's configuration" systemctl daemon-reload
    rm "$changed"
}

# drop_in UNIT PREVIOUS-UNIT. vastskyd adds the address before it starts the unit. `Before=` lets a
# fenced head remove the address without waiting for the unit.
drop_in() {
    local needs="vastsky-mount@$ID.service${IN_NAMESPACE:+ vastsky-net@$ID.service}"
    printf '%s\n' "[Unit]" "BindsTo=$needs" "After=$needs $2" "Before=vastsky-address@$ID.service" \
        "AssertPathExists=!$SETTINGS/fenced" "[Service]" "ReadWritePaths=$MOUNT" \
        "Environment=VASTSKY_MOUNT=$MOUNT VASTSKY_ADDRESS=${ADDRESS%/*}" \
        ${IN_NAMESPACE:+"NetworkNamespacePath=/run/netns/$NAMESPACE"}
    # Runs once per mount, not whenever vastskyd starts the units that are not active.
    [[ $(systemctl show --value --property=Type "$1") != oneshot ]] || echo RemainAfterExit=yes
}
