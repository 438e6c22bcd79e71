# The steps of a served volume: `bash steps STEP`, run by its units outside vastskyd's sandbox.
#
# vastskyd copies this file beside the volume's `environment`, so the release that started a step
# also stops it. Every step can be repeated. It is not written in Python because clients wait for
# these steps, one after the other, during a failover. For the same reason it prefers builtins.
# Coreutils may be the Rust implementation: see docs/internals/packaging.md.
set -euo pipefail
shopt -s nullglob
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C

readonly SETTINGS=${0%/*}
readonly ID=${SETTINGS##*/}
readonly NAMESPACE=vastsky-$ID
readonly HOST_LINK=vsky${ID: -11}
readonly DROP_IN=50-vastsky-$ID.conf
# The ends of the veth pair. They see only each other, so all volumes can use the same addresses.
readonly HOST_MAC=02:76:73:6b:79:01 SERVICE_MAC=02:76:73:6b:79:02
# A volume's users choose its bytes, so they must not reach rarely used drivers and fsck programs.
readonly SUPPORTED='^(ext[234]|xfs|btrfs)$'
# systemd kills a service that uses a mount after 90 s.
readonly OWN_MOUNTS_S=120
readonly LEASE_S=20
# shellcheck source=/dev/null
. "$SETTINGS/environment"

# vastskyd reports the file `problem` as the reason for a failed unit.
fail() {
    printf '%s\n' "$*" | tee "$SETTINGS/problem" >&2
    exit 1
}

# Fails because of the volume's contents, so that the volume is not moved to another head.
unusable() {
    : >"$SETTINGS/unusable"
    fail "$@"
}

# must WHAT COMMAND...
must() {
    local output
    output=$("${@:2}" 2>&1) || fail "cannot $1: ${output:-status $?}"
}

# --- mount --------------------------------------------------------------------------------------

# Leaves the type and the options in BASH_REMATCH. Unlike mountpoint(1), this does not access the
# file system, which may have failed.
is_mounted() { [[ $(</proc/self/mounts) =~ " $1 "([^ ]+)" "([^ ]+) ]]; }

# `mounted` exists while the mount point is ours.
mount_start() {
    if ! is_mounted "$MOUNT"; then
        # DEVICE may have been removed, and its number given to another volume.
        [[ ! -e $SETTINGS/fenced ]] || fail "this head was fenced while it served the volume"
        [[ ! -L ${MOUNT%/*} && ! -L ${MOUNT%/*/*} ]] ||
            fail "the path ${MOUNT%/*} contains a symbolic link; replace it with a bind mount"
        prepare_file_system
        [[ -z $SMB_GROUP ]] || tune_for_share
        # smbd's sandbox needs the directory of the versions even while there are none.
        mkdir -p "$MOUNT" ${SMB_GROUP:+"$VERSIONS"}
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

# For tickle.py. Without lost+found, the service may not tolerate a directory that it cannot read.
prepare_record() {
    [[ -n $IN_NAMESPACE${HOST_NETWORK_IP:-} && -z $SMB_GROUP && -d $MOUNT/lost+found ]] || return 0
    [[ -e $MOUNT/.vastsky ]] || mkdir -m 700 "$MOUNT/.vastsky" || true # the volume may be full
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

# Sets TYPE.
prepare_file_system() {
    local status=0 output
    if ! output=$(probe); then
        # blkid has the same status for a read error as for a device without a signature.
        must "read the volume" dd "if=$DEVICE" of=/dev/null bs=1M count=4 status=none
        output=$(probe) || status=$?
    fi
    if ((status == 2)); then
        [[ -n $CREATE_OPTIONS ]] || unusable "the volume has no file system; use --mkfs for a new" \
            "volume, or \`fsck.ext4 /dev/vastsky/$NAME\` for a damaged one"
        [[ -z ${CREATE_IF_BLANK:-} ]] || check_blank
        # mke2fs writes the primary superblock last, so an interrupted run leaves no signature.
        # Without ea_inode, all named streams of a file must fit into one block.
        must "create the file system" mkfs.ext4 -q -T default -m 0 -e remount-ro \
            ${CREATE_STREAMS:+-O ea_inode} -E "$CREATE_OPTIONS" "$DEVICE"
        TYPE=ext4
        return
    fi
    ((status == 0)) || unusable "cannot identify the file system; \`wipefs /dev/vastsky/$NAME\` lists" \
        "the volume's signatures"
    TYPE='a partition table'
    [[ ! $output =~ $'\n'TYPE=([[:graph:]]+) ]] || TYPE=${BASH_REMATCH[1]}
    [[ $output == *USAGE=filesystem* ]] || unusable "the volume contains $TYPE, which is not a file system"
    [[ $TYPE =~ $SUPPORTED ]] || unusable "the volume contains $TYPE, but heads mount only ext4, XFS and" \
        "Btrfs; mount /dev/vastsky/$NAME yourself, and copy its files to a new volume"
    [[ $TYPE != ext? ]] || replay_fast_commits
    local check=(fsck -T "$DEVICE" -- -p)
    [[ $TYPE != ext? ]] || check=(e2fsck -p "$DEVICE")
    output=$("${check[@]}" 2>&1) || status=$?
    # fsck(8): 1 and 2 mean that errors were corrected, and 4 that errors remain.
    ((!(status & 4))) || unusable "the file system needs repair with \`fsck /dev/vastsky/$NAME\`: $output"
    ((status < 4)) || fail "cannot check the file system: $output"
}

# This can take hours, during which programs can write behind it. A retry begins where it failed.
check_blank() {
    local at_mib size_bytes before written percent shown=0
    count_writes
    before=$written
    size_bytes=$(blockdev --getsize64 "$DEVICE") || fail "cannot read the volume's size"
    # An encrypted volume begins with 1 MiB of encrypted zeros (LinuxCrypt.format).
    check_zeros "$DEVICE" 0 1
    [[ ! -s $SETTINGS/check-at ]] || check_stored "$(<"$SETTINGS/check-at")"
    for ((at_mib = 1; at_mib << 20 < size_bytes; at_mib += 128)); do
        percent=$((100 * (at_mib << 20) / size_bytes))
        ((percent == shown)) || echo "checking that the volume is blank: $((shown = percent))%"
        echo "$at_mib" >"$SETTINGS/check-at"
        check_stored "$at_mib"
    done
    count_writes
    ((written == before)) || unusable "the protected volume was written to during the check for data"
    check_zeros "$DEVICE" 0 1 # I/O statistics can be disabled
}

# Sets the caller's `written`, in sectors (Documentation/block/stat.rst).
count_writes() {
    must "flush the volume" python3 -ISc \
        'import os, sys; sys.tracebacklimit = 0; os.fsync(os.open(sys.argv[1], os.O_RDONLY))' "$DEVICE"
    read -r _ _ _ _ _ _ written _ <"/sys/class/block/$(basename "$(realpath "$DEVICE")")/stat" ||
        fail "cannot read the volume's I/O statistics"
}

# check_stored OFFSET-MIB: reads 128 MiB.
check_stored() { check_zeros "$STORED_DEVICE" $((STORED_OFFSET + ($1 << 20))) 128; }

# check_zeros DEVICE OFFSET LENGTH-MIB: dm-crypt's writes bypass the page cache of STORED_DEVICE.
check_zeros() {
    local count
    count=$(python3 -ISc 'import mmap, os, sys
sys.tracebacklimit = 0
device, at = os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECT), int(sys.argv[2])
end, count = at + (int(sys.argv[3]) << 20), 0
buffer = mmap.mmap(-1, min(end - at, 8 << 20))
while at < end and (length := os.preadv(device, [buffer], at)):
    count += buffer[:length] != bytes(length)
    at += length
print(count)' "$@") || fail "cannot read the volume"
    ((count)) || return 0
    unusable "the volume is protected, and has data of an unknown format; to erase it," \
        "run \`vastskyctl volume set $NAME --no-protect\`, and repeat --mkfs"
}

# e2fsck 1.47 can fail to replay fast commits, and then discards the whole journal. Linux replays them.
replay_fast_commits() {
    local superblock
    read_superblock
    [[ $superblock == *fast_commit*needs_recovery* ]] || return 0
    : >"$SETTINGS/mounted"
    must "replay the journal" mount -t "$TYPE" -o "$MOUNT_OPTIONS,X-mount.mkdir" "$DEVICE" "$MOUNT"
    must "unmount $MOUNT" unmount
}

# Sets the caller's `superblock`.
read_superblock() {
    superblock=$(tune2fs -l "$DEVICE" 2>&1) || fail "cannot read the superblock; if it is damaged," \
        "repair it with \`fsck /dev/vastsky/$NAME\`: $superblock"
}

probe() { blkid --probe --output export "$DEVICE"; }

# `sync` does not cover every change of an inode (ext4_setattr in fs/ext4/inode.c).
tune_for_share() {
    local superblock
    case $TYPE in
    xfs) MOUNT_OPTIONS+=,wsync ;;
    btrfs) MOUNT_OPTIONS+=,commit=1 ;;
    *)
        read_superblock
        [[ $superblock != *has_journal* ]] || MOUNT_OPTIONS+=,commit=1
        # If nfsdcld cannot write its records, NFS clients lose their locks in a failover.
        [[ ! $superblock =~ "Reserved block count:"\ +0 ]] || tune2fs -r 256 "$DEVICE" || true
        ;;
    esac
}

# Reserved blocks do not help if root has filled the share, if it lacks inodes, or on XFS and Btrfs.
# Each mount therefore creates the spare files that fit, and then deletes one.
free_spare_space() {
    local path last=''
    for path in "$MOUNT"/state/spare-{1..4}; do
        if [[ ! -L $path ]] && { [[ -s $path ]] || fallocate --length 256KiB "$path"; }; then
            last=$path
        else
            rm -f "$path"
        fi
    done
    rm -f "$last"
}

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

flush() {
    must "write to the volume" python3 -ISc 'import ctypes, os, sys
if ctypes.CDLL(None, use_errno=True).syncfs(os.open(sys.argv[1], os.O_RDONLY)):
    sys.exit(os.strerror(ctypes.get_errno()))' "$MOUNT"
}

# change_owner OLD NEW. Unlike a list of paths, GNU chown's traversal cannot be led out of the
# volume by a directory that is replaced with a symbolic link meanwhile. Rust's can.
change_owner() {
    [[ $1 != "$2" ]] || return 0
    local action=(-maxdepth 1 -exec chown -hR)
    [[ $(chown --version) == *"(GNU coreutils)"* ]] || action=(-execdir chown -h)
    must "change the files' owner" find "$MOUNT" -mindepth 1 "${action[@]}" "--from=$1" "$2" {} +
}

# give_to_root GID MODE DIRECTORY
give_to_root() { chown "0:$1" "$3" && chmod "$2" "$3"; }

# An adopted volume may use a share's names for its own data.
check_share_names() {
    local name history='' own advice="mount /dev/vastsky/$NAME, rename it, and adopt the volume again"
    advice="run \`vastskyctl share delete $NAME --keep-volume\`, $advice"
    for name in files state state/nfs state/history state/acls-inherited; do
        [[ ! -L $MOUNT/$name ]] || unusable "$MOUNT/$name is a symbolic link"
    done
    for name in files state; do
        [[ ! -e $MOUNT/$name || -d $MOUNT/$name ]] ||
            unusable "the volume's \`$name\` is not a directory; $advice"
    done
    [[ ! -f $MOUNT/state/history ]] || read -r -n 64 history <"$MOUNT/state/history" || true
    [[ -d $MOUNT/state && $history != "$HISTORY" && ! $history =~ ^[0-9a-f]{24}\.[0-9]+$ ]] || return 0
    # The exceptions are what an interrupted prepare_share leaves.
    own=$(find "$MOUNT/state" -mindepth 1 -maxdepth 1 ! -empty ! -name 'connections*' \
        ! \( -name 'spare-[1-4]' -size 262144c \) ! \( -name domain -lname 'S-1-5-21-*' \) -print -quit)
    [[ -z $own ]] || unusable "the volume has its own directory \`state\`, which a share would overwrite;" \
        "$advice"
}

# The files of a share in a domain are protected only by ACLs, which name that domain's accounts.
# Those of other shares have none. The link `state/domain` records the domain's SID.
check_domain() {
    local sid again="run \`vastskyctl share delete $NAME --keep-volume\`, and adopt the volume"
    if [[ -L $MOUNT/state/domain ]]; then
        sid=$(readlink "$MOUNT/state/domain")
        [[ $sid == "$DOMAIN_SID" ]] || unusable "the volume's files belong to an Active Directory domain" \
            "(${sid::48}); $again with --domain-join and a file of that domain"
    elif [[ -n $DOMAIN_SID && -d $MOUNT/files ]]; then
        [[ -z $(find "$MOUNT/files" -mindepth 1 -print -quit) ]] ||
            unusable "the volume's files were not created in a domain; $again without --domain-join"
        must "prepare $MOUNT/files" give_to_root 0 777 "$MOUNT/files"
    fi
}

prepare_share() {
    check_share_names
    check_domain
    # SMB users must pass through the top directory; the head's own users must not.
    if [[ $(stat -c %u:%g:%a "$MOUNT") != "0:$SMB_GROUP:710" ]]; then
        must "restrict $MOUNT" give_to_root "$SMB_GROUP" 710 "$MOUNT"
    fi
    [[ -d $MOUNT/files ]] || must "create $MOUNT/files" mkdir -m 777 "$MOUNT/files"
    [[ -d $MOUNT/state ]] || must "create $MOUNT/state" mkdir -m 700 "$MOUNT/state"
    [[ -z $CREATE_STREAMS ]] || must "mark the file system" touch "$MOUNT/state/smb-streams"
    free_spare_space || true
    # After a rollback, and in a clone, locks would refer to other data than their holders saw.
    if [[ ! -f $MOUNT/state/history || $(<"$MOUNT/state/history") != "$HISTORY" ]]; then
        rm -rf "$MOUNT/state/nfs"
        mkdir "$MOUNT/state/nfs"
        printf '%s\n' "$HISTORY" >"$MOUNT/state/history"
        dd if=/dev/null "of=$MOUNT/state/history" conv=notrunc,fsync status=none
    fi
    if [[ -n $DOMAIN_SID && ! -L $MOUNT/state/domain ]]; then
        must "mark the file system" touch "$MOUNT/state/acls-inherited"
        must "mark the file system" ln -sT "$DOMAIN_SID" "$MOUNT/state/domain"
        flush
    fi
    [[ ! -e $MOUNT/state/acls-inherited ]] || : >"$SETTINGS/acls-inherited"
    [[ -d $SETTINGS/etc ]] || mkdir "$SETTINGS/etc"
    volume_smb_options >"$SETTINGS/etc/volume.conf"
}

# Prints the part of smb.conf that depends on the file system.
volume_smb_options() {
    is_mounted "$MOUNT"
    [[ ${BASH_REMATCH[1]} != btrfs ]] || echo "syncops:onmeta = yes" # Btrfs ignores dirsync
    [[ ! -e $MOUNT/state/smb-streams ]] || echo "include = /etc/streams.conf"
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

set_synchronous() {
    local present=async
    is_mounted "$MOUNT" || return 0
    [[ ,${BASH_REMATCH[2]}, != *,sync,* ]] || present=sync
    # fsconfig(2) refuses dirsync in a remount. Without the device, mount(8) would add it again.
    [[ ,$MOUNT_OPTIONS, == *,$present,* ]] || must "change the mount options" \
        mount -o "remount,${MOUNT_OPTIONS/,dirsync/}" "$DEVICE" "$MOUNT"
}

grow_file_system() {
    is_mounted "$MOUNT" || return 0
    case ${BASH_REMATCH[1]} in
    ext[34]) must "grow the file system" resize2fs "$DEVICE" ;;
    xfs) must "grow the file system" xfs_growfs -d "$MOUNT" ;;
    btrfs) must "grow the file system" btrfs filesystem resize max "$MOUNT" ;;
    esac
}

mount_stop() {
    [[ -e $SETTINGS/mounted ]] || return 0
    SNAPSHOTS='' mount_versions
    # A snapshot keeps the mount busy for a moment.
    local pause_s
    for pause_s in 0.2 0.8 2; do
        ! is_mounted "$MOUNT" || unmount 2>/dev/null || sleep "$pause_s"
    done
    ! is_mounted "$MOUNT" || must "unmount $MOUNT" unmount
    UNITS='' bind_units
    rmdir "$MOUNT" ${SMB_GROUP:+"$VERSIONS"} || true
    rm "$SETTINGS/mounted"
}

# A fenced volume's mount point must be free for the next attachment, whoever still uses it.
unmount() {
    local lazy=()
    [[ ! -e $SETTINGS/fenced ]] || lazy=(--lazy)
    umount --no-canonicalize "${lazy[@]}" "$MOUNT"
}

# SNAPSHOTS holds words of the form NAME=DEVICE.
mount_versions() {
    local path each options type
    for path in "$VERSIONS"/*; do
        [[ " $SNAPSHOTS" == *" ${path##*/}="* ]] || unmount_version "$path"
    done
    for each in $SNAPSHOTS; do
        path=$VERSIONS/${each%%=*}
        ! is_mounted "$path" || continue
        options=ro,norecovery,nosuid,nodev
        # A snapshot can be older than the file system. That must not keep the others away.
        type=$(blkid --probe -o value -s TYPE "${each#*=}") || true
        [[ $type =~ $SUPPORTED ]] || continue
        [[ $type != xfs ]] || options+=,nouuid
        mount -t "$type" -o "$options,X-mount.mkdir" "${each#*=}" "$path" || rmdir "$path"
    done
}

# A client that reads a deleted snapshot loses its connection, and connects again.
unmount_version() {
    local group pid
    if is_mounted "$1" && ! umount "$1"; then
        group=$(systemctl show --value --property=ControlGroup "vastsky-smb@$ID.service")
        for pid in $([[ -z $group ]] || cat "/sys/fs/cgroup$group/cgroup.procs"); do
            if find "/proc/$pid/fd" "/proc/$pid/cwd" -lname "$1/*" 2>/dev/null | grep . >/dev/null; then
                kill "$pid" || true
            fi
        done
        umount --lazy "$1"
    fi
    rmdir "$1"
}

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

# --- network namespace and address --------------------------------------------------------------

# Sets INTERFACE, and HOST_ADDRESS to the host's own address there.
find_interface() {
    local own
    while read -r _ INTERFACE _ own _; do
        HOST_ADDRESS=${own%/*}
        [[ ${own#*/} != "${ADDRESS#*/}" || $own == "$ADDRESS" ]] || return 0
    done < <(ip -oneline address show to "$NETWORK")
    fail "this host has no interface in the network of $ADDRESS; choose an address in a network" \
        "that all heads of the volume share"
}

# in_namespace WHAT: runs the ip(8) commands on standard input.
in_namespace() { must "$1" ip -netns "$NAMESPACE" -batch -; }

net_start() {
    find_interface
    net_stop
    echo "$HOST_ADDRESS" >"$SETTINGS/host-address"
    must "create the network namespace" ip netns add "$NAMESPACE"
    must "create an ipvlan link on $INTERFACE" \
        ip link add link "$INTERFACE" name service netns "$NAMESPACE" type ipvlan mode l2
    # ipvlan passes no packets between its links and their parent, so the head needs a path of its own.
    must "create a veth pair" ip link add "$HOST_LINK" address "$HOST_MAC" type veth \
        peer name host address "$SERVICE_MAC" netns "$NAMESPACE"
    nsenter "--net=/run/netns/$NAMESPACE" bash "$0" net_settings
    in_namespace "add the address" <<END
link set lo up
link set host addrgenmode none
address add $ADDRESS dev service $([[ $ADDRESS != *:* ]] || echo nodad)
END
}

# Announce the address whenever the link comes up, keep it while the link is down, and let servers
# bind to it meanwhile.
net_settings() {
    local setting
    for setting in ipv4/conf/service/arp_notify=1 ipv6/conf/service/{ndisc_notify=1,accept_dad=0} \
        ipv6/conf/service/{keep_addr_on_down=1,autoconf=0} ipv6/ip_nonlocal_bind=1; do
        [[ ! -e /proc/sys/net/${setting%=*} ]] || echo "${setting#*=}" >"/proc/sys/net/${setting%=*}"
    done
}

has_host_link() { [[ $(</proc/net/dev) == *"$HOST_LINK:"* ]]; }

# Closed sockets keep a namespace alive for minutes, and with it the address.
net_stop() {
    ! has_host_link || ip link delete "$HOST_LINK" || true
    [[ -e /run/netns/$NAMESPACE ]] || return 0
    ip -netns "$NAMESPACE" link delete service 2>/dev/null || true
    ip netns delete "$NAMESPACE"
}

# `announced` exists while clients may reach the address. vastskyd relies on it when it is fenced.
# neighbours.py sends the announcements.
address_start() {
    [[ -n $IN_NAMESPACE ]] || address_stop # an interrupted one leaves no local route
    find_interface
    printf '%s\n' "$INTERFACE" >"$SETTINGS/announced"
    if [[ -z $IN_NAMESPACE ]]; then
        # A former head may still have it. Unless an IPv6 address is deprecated, the host's own
        # connections can originate from it (RFC 6724, rule 3), and break when it moves.
        local flags=()
        [[ $ADDRESS != *:* ]] || flags=(nodad preferred_lft 0)
        must "add the address" ip address replace "$ADDRESS" dev "$INTERFACE" "${flags[@]}"
        return
    fi
    local gateway=${GATEWAY:-$(host_gateway)} nodad=''
    [[ $ADDRESS != *:* ]] || nodad=nodad
    in_namespace "set the link up" <<END
address replace $ADDRESS dev service $nodad
link set host up
neighbour replace $HOST_ADDRESS lladdr $HOST_MAC dev host
link set service up
${gateway:+route replace default via $gateway dev service}
END
    must "add the head's route" ip -batch - <<END
link set $HOST_LINK up
neighbour replace ${ADDRESS%/*} lladdr $SERVICE_MAC dev $HOST_LINK
route replace ${ADDRESS%/*} dev $HOST_LINK src $HOST_ADDRESS
END
    in_namespace "add the route to the head" <<<"route replace $HOST_ADDRESS dev host"
}

host_gateway() {
    local family=-4 word gateway
    [[ $ADDRESS != *:* ]] || family=-6
    while read -r _ word gateway _; do
        [[ $word == via ]] || continue
        # The interface may also be in other networks.
        if [[ $gateway == fe80:* || -n $(ip "$family" route show match "$gateway" root "$NETWORK") ]]; then
            echo "$gateway"
            return
        fi
    done < <(ip "$family" -oneline route show default dev "$INTERFACE")
}

address_stop() {
    [[ -e $SETTINGS/announced ]] || return 0
    if [[ -z $IN_NAMESPACE ]]; then
        local interface
        reset_clients
        while read -r _ interface _; do
            must "remove the address" ip address delete "$ADDRESS" dev "$interface"
        done < <(ip -oneline address show to "${ADDRESS%/*}")
        end_forwarding || echo "cannot end the forwarded connections of $ADDRESS"
    elif [[ -e /run/netns/$NAMESPACE ]]; then
        wait_for_own_mounts
        # The ipvlan link is deleted with its parent, for example when a bond is restarted.
        ip -netns "$NAMESPACE" -force -batch - <<<$'link set service down\nlink set host down' ||
            must "set the link down" links_are_down
        ! has_host_link || must "remove the head's route" ip link set "$HOST_LINK" down
    elif has_host_link; then
        fail "the network namespace is in use, but /run/netns/$NAMESPACE was deleted; run" \
            "\`systemctl stop vastsky-net@$ID.service\`"
    fi
    rm -f "$SETTINGS/announced"
}

# At shutdown, systemd unmounts the head's own NFS and SMB mounts while this unit stops. Without the
# server, they would hang and lose their cached writes. Connections also show the mounts of containers.
wait_for_own_mounts() {
    local ip=${ADDRESS%/*}
    [[ $ip != *:* ]] || ip=[$ip]
    while [[ -n $SMB_GROUP && ! -e $SETTINGS/fenced && -n $(ss -Htn state established dst "$ip") &&
        $(systemctl is-system-running) == stopping ]]; do
        if ((SECONDS >= OWN_MOUNTS_S)); then
            echo "this host still uses share $NAME; stopping the share anyway"
            return
        fi
        sleep 0.2
    done
}

# At shutdown, the iSCSI target outlives the address, and could no longer close its connections.
# An S3 client that waits for a response sends nothing, so the next head could not reset it.
# A user's service could still answer over IPv6, whose sockets outlive their address.
reset_clients() {
    local ip=${ADDRESS%/*}
    [[ -n $S3_PORT${HOST_NETWORK_IP:-} || $(systemctl is-system-running) == stopping ]] || return 0
    # Without this route, the address can still send resets, but accepts no new connection.
    ip route delete table local local "$ip" 2>/dev/null || true
    [[ $ip != *:* ]] || ip=[$ip]
    ss --tcp --numeric --kill state connected exclude time-wait src "$ip" >/dev/null || true
}

# NAT outlives the address, so a fenced head's container could still acknowledge a lost write. This
# is `conntrack --delete --orig-dst`, which few hosts have (linux/netfilter/nfnetlink_conntrack.h).
end_forwarding() {
    local count=/proc/sys/net/netfilter/nf_conntrack_count
    [[ -n ${HOST_NETWORK_IP:-} && -e $count && $(<"$count") != 0 ]] || return 0
    timeout 20 python3 -ISc 'import errno, os, socket, struct, sys
GET, DELETE, DUMP, ACK, ERROR, DONE = 0x101, 0x102, 0x301, 5, 2, 3
TUPLE_ORIG, TUPLE_IP, ZONE = 0x8001, 0x8001, 18
family, DESTINATION = (socket.AF_INET6, 4) if ":" in sys.argv[1] else (socket.AF_INET, 2)
ip = socket.inet_pton(family, sys.argv[1])
link = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, 12)  # NETLINK_NETFILTER

def items(data, at=4, header="HH"):
    while at < len(data):
        length, kind = struct.unpack_from(header, data, at)
        yield kind, data[at : (at := at + (length + 3 & ~3))]

def ask(verb, flags, body=b""):
    link.send(struct.pack("IHH8xB3x", 20 + len(body), verb, flags, family) + body)
    found = []
    while True:
        for kind, message in items(link.recv(65536), 0, "IH"):
            if kind in (ERROR, DONE):
                code = -struct.unpack_from("i", message, 16)[0]
                return found if code in (0, errno.ENOENT) else sys.exit(os.strerror(code))
            if ip in message:
                found.append(dict(items(message, 20)))

for entry in ask(GET, DUMP):
    addresses = dict(items(entry[TUPLE_ORIG]))[TUPLE_IP]
    if dict(items(addresses))[DESTINATION][4:] == ip:
        ask(DELETE, ACK, entry[TUPLE_ORIG] + entry.get(ZONE, b""))' "$HOST_NETWORK_IP"
}

links_are_down() {
    local up
    up=$(ip -netns "$NAMESPACE" -brief link show up) && ! grep -E '^(service|host)\b' <<<"$up"
}

# --- NFS ----------------------------------------------------------------------------------------

# nfsd grants delegations for reclaimed opens during its grace period (nfs4state.c,
# nfs4_open_delegation). Such a client locks files locally, although another client has yet to
# reclaim its lock. Only this host-wide setting prevents delegations.
disable_leases() {
    local setting=/proc/sys/fs/leases-enable
    [[ $(<"$setting") != 0 ]] || return 0
    must "disable file leases" tee "$setting" <<<0
    echo "fs.leases-enable is now 0, so that NFS locks stay exclusive during a failover"
}

# The grace period ends early only when all clients are back, which a failed head will not be. Linux
# clients reconnect within a lease time, and repeat a refused open every 15 s at the latest.
grace_seconds() {
    local head=''
    [[ ! -f $MOUNT/state/nfs/head ]] || read -r -n 64 head <"$MOUNT/state/nfs/head" || true
    if [[ -f $MOUNT/state/connections ]] && grep -qF " 2049 $head " "$MOUNT/state/connections"; then
        echo 30
    else
        echo 90
    fi
}

# A stopping nfsd deletes its pipe, which nfsdcld then reads in a loop (cldcb in nfsdcld.c). nfsdcld
# cannot be stopped first, because an upcall would wait for it.
log_tracker() {
    local line previous=''
    while IFS= read -r line; do
        [[ $line == "$previous" && $line == *"pipe read failed: Broken pipe" ]] || printf '%s\n' "$line"
        previous=$line
    done
}

# nfsd keeps a client with an open file after its lease has expired, and the next server would wait
# for it for the whole grace period. All clients are silent if the head has lost its link, and must
# then keep their locks. So another host must have reached the server a lease time later.
expire_absent_clients() {
    [[ ! -e $SETTINGS/fenced ]] || return 0
    local client info own='' latest_s=$((1 << 40))
    local -A silent_s=()
    # client_info_show in fs/nfsd/nfs4state.c
    local fields='address: "\[?([^]"]+)]?:[0-9]+".status: ([a-z]+).seconds from last renew: ([0-9]+)'
    read -r own <"$SETTINGS/host-address" || return 0
    for client in /proc/fs/nfsd/clients/*; do
        info=''
        read -r -d '' info <"$client/info" || true
        [[ $info =~ $fields ]] || continue
        [[ ${BASH_REMATCH[2]} != courtesy ]] || silent_s[$client]=${BASH_REMATCH[3]}
        [[ ${BASH_REMATCH[1]} == "$own" || ${BASH_REMATCH[3]} -ge $latest_s ]] || latest_s=${BASH_REMATCH[3]}
    done
    for client in "${!silent_s[@]}"; do
        ((${silent_s[$client]} > latest_s + LEASE_S)) || continue
        echo "expiring an NFS client that has been silent for ${silent_s[$client]} s"
        echo expire >"$client/ctl" || true
    done
}

# Runs in the unit's own mount namespace. It uses the files of nfsd(7) because rpc.nfsd would also
# set the grace time of the host's lock manager.
nfs_run() {
    local nfsd=/proc/fs/nfsd pipes=/var/lib/nfs/rpc_pipefs
    disable_leases
    : >/var/lib/nfs/etab
    must "mount the nfsd file system" mount -t nfsd nfsd "$nfsd"
    must "mount rpc_pipefs" mount -t rpc_pipefs -o X-mount.mkdir sunrpc "$pipes"
    trap 'echo 0 >/proc/fs/nfsd/threads' EXIT
    trap 'expire_absent_clients; exit 0' TERM
    nfsdcld --foreground --pipefsdir "$pipes" --storagedir "$MOUNT/state/nfs" 2> >(log_tracker) &
    local tracker=$!
    must "export the files" exportfs -r
    rpc.mountd --foreground --no-nfs-version 2 --no-nfs-version 3 &
    local exporter=$!
    # nfsd waits only a second for nfsdcld, and then cannot end the grace period early
    # (nfs4recover.c, nfsd4_cld_tracking_init).
    until grep -qs '^inotify' "/proc/$tracker/fdinfo/"* </dev/null; do
        kill -0 "$tracker" 2>/dev/null || fail "nfsdcld did not start"
        sleep 0.05
    done
    echo "-3 +4 -4.0 +4.1 +4.2" >"$nfsd/versions"
    echo "$LEASE_S" >"$nfsd/nfsv4leasetime"
    grace_seconds >"$nfsd/nfsv4gracetime"
    # A full volume must still be served.
    dd "if=$SETTINGS/host-address" "of=$MOUNT/state/nfs/head" oflag=nofollow,sync status=none || true
    echo "tcp 2049" >"$nfsd/portlist"
    # Clients reclaim locks only from a server with the same scope, which is the host name.
    must "start nfsd" unshare --uts bash -c \
        "echo $NAMESPACE >/proc/sys/kernel/hostname && echo 16 >$nfsd/threads"
    kill -0 "$exporter" 2>/dev/null || fail "rpc.mountd did not start"
    [[ ! -e $SETTINGS/problem ]] || rm -f "$SETTINGS/problem"
    systemd-notify --ready
    # `wait -n` ignores a process that has already ended.
    ! { kill -0 "$tracker" && kill -0 "$exporter"; } 2>/dev/null || wait -n || true
    fail "nfsdcld or rpc.mountd has stopped"
}

case ${1:-} in
mount_start | mount_reload | mount_stop | net_start | net_settings | net_stop) "$1" ;;
address_start | address_stop | nfs_run) "$1" ;;
*) fail "unknown step '${1:-}'" ;;
esac
