# Raises the kernel's host-wide limits that each served volume consumes.

# raise_limit SETTING MINIMUM: keeps a higher value. A failure is only logged, since the present value
# suffices for a few volumes. All volumes write the same value, so concurrent starts cannot lower it.
raise_limit() {
    local file=/proc/sys/$1 present
    [[ -e $file ]] && read -r present <"$file" && ((present < $2)) || return 0
    if echo "$2" >"$file"; then
        echo "raised ${1//\//.} from $present to $2"
    else
        echo "cannot raise ${1//\//.} from $present to $2"
    fi
}

# Root has 128 instances by default, which Kubernetes alone can use up. nfsdcld (cld_inotify_setup) and
# rpc.mountd (v4clients_init) exit unless each gets one. smbd takes a third for change notifications.
raise_inotify_limit() { raise_limit fs/inotify/max_user_instances 4096; }

# All network namespaces share one neighbour table of 1,024 entries, in which each volume needs its own
# entry for each client. Above gc_thresh2, entries are evicted after five seconds.
raise_host_limits() {
    local table=net/ipv4/neigh/default
    [[ $ADDRESS != *:* ]] || table=net/ipv6/neigh/default
    raise_limit "$table/gc_thresh3" 16384
    raise_limit "$table/gc_thresh2" 8192
    [[ -z $SMB_GROUP ]] || raise_inotify_limit
}
