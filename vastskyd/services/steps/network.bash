# The network namespace and the floating address.

# Marks the floating addresses for kernel/networks.py. Without a route, a metric has no effect.
readonly FLOATING_METRIC=1987275641

# Sets INTERFACE to the first interface in the address's network, and HOST_ADDRESS to the host's own
# address there, if possible a lasting one.
find_interface() {
    local link own flags
    INTERFACE=''
    while read -r _ link _ own flags; do
        [[ ${own#*/} == "${ADDRESS#*/}" ]] || continue
        [[ -n $INTERFACE ]] || INTERFACE=$link HOST_ADDRESS=${own%/*}
        if [[ $link == "$INTERFACE" && ! $flags =~ " "(temporary|deprecated|tentative)" " ]]; then
            HOST_ADDRESS=${own%/*}
            break
        fi
    done < <(ip -oneline address show to "$NETWORK")
    [[ -z $INTERFACE ]] || return 0
    fail "this host has no interface in the network of $ADDRESS; choose an address in a network" \
        "that all heads of the volume share"
}

# in_namespace WHAT: runs the ip(8) commands on standard input.
in_namespace() { must "$1" ip -netns "$NAMESPACE" -batch -; }

net_start() {
    find_interface
    net_stop
    raise_host_limits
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
address add $ADDRESS dev service $([[ $ADDRESS != *:* ]] || echo nodad)
END
}

# Announce the address whenever the link comes up, keep it while the link is down, and let servers
# bind to it meanwhile. A kernel without IPv6 lacks those settings.
net_settings() {
    local setting
    for setting in ipv4/conf/service/arp_notify=1 ipv6/conf/service/{ndisc_notify=1,accept_dad=0} \
        ipv6/conf/service/{keep_addr_on_down=1,autoconf=0} ipv6/ip_nonlocal_bind=1 \
        ipv6/conf/host/addr_gen_mode=1; do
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
        # The host's own connections must not originate from it, since they would break when it moves.
        # With the network's prefix length, it would succeed a removed address of the host
        # (promote_secondaries). IPv6 avoids only deprecated addresses (RFC 6724, rule 3).
        # `nodad`: a former head may still have it.
        local address=("${ADDRESS%/*}/32")
        [[ $ADDRESS != *:* ]] || address=("${ADDRESS%/*}/128" nodad noprefixroute preferred_lft 0)
        must "add the address" ip address replace "${address[@]}" dev "$INTERFACE" metric "$FLOATING_METRIC"
        add_routes
        return
    fi
    local gateway=${GATEWAY:-$(host_gateway)} nodad='' everywhere=0.0.0.0/0
    [[ $ADDRESS != *:* ]] || nodad=nodad everywhere=::/0
    in_namespace "set the link up" <<END
address replace $ADDRESS dev service $nodad
link set host up
neighbour replace $HOST_ADDRESS lladdr $HOST_MAC dev host
link set service up
${gateway:+route replace $everywhere via $gateway dev service}
END
    must "add the head's route" ip -batch - <<END
link set $HOST_LINK up
neighbour replace ${ADDRESS%/*} lladdr $SERVICE_MAC dev $HOST_LINK
route replace ${ADDRESS%/*} dev $HOST_LINK src $HOST_ADDRESS
END
    in_namespace "add the route to the head" <<<"route replace $HOST_ADDRESS dev host"
}

# Each volume has its own route to the network, which loses against any other.
fallback_metric() { FALLBACK_METRIC=$((FLOATING_METRIC + 16#${ID: -6})); }

# Restores two effects of the network's prefix length. The address works without them.
add_routes() {
    local ip=${ADDRESS%/*} family=-6 source=()
    if [[ $ip != *:* ]]; then
        family=-4 source=(src "$ip")
        # Access rules name the hosts, so the head's own clients must connect from its own address.
        # The route outlives that address, so vastskyd repeats this step if the head gets another.
        printf '%s\n' "$HOST_ADDRESS" >"$SETTINGS/route-source"
        ip route prepend table local local "$ip" dev "$INTERFACE" proto static src "$HOST_ADDRESS" || true
    fi
    # Keeps the clients answered if the head loses its own address, as when a DHCP lease expires. With
    # policy routing, the main table may lack the network, and the route would take effect at once.
    [[ -n $(ip "$family" route show exact "$NETWORK" dev "$INTERFACE") ]] || return 0
    fallback_metric
    ip route replace "$NETWORK" dev "$INTERFACE" "${source[@]}" metric "$FALLBACK_METRIC" || true
}

# The local route would outlive the address, and a head with that route still answers for it.
remove_routes() {
    [[ ! -s $SETTINGS/route-source ]] || : >"$SETTINGS/route-source"
    fallback_metric
    ip route delete "$NETWORK" metric "$FALLBACK_METRIC" 2>/dev/null || true
    [[ $ADDRESS == *:* ]] || ip route delete table local local "${ADDRESS%/*}" proto static 2>/dev/null || true
}

has_local_route() {
    [[ $ADDRESS != *:* && -n $(ip route show table local exact "${ADDRESS%/*}" proto static 2>/dev/null) ]]
}

# Prints the first default gateway in the address's network. A route can have several, and the filter
# `dev` of ip(8) omits such a route.
host_gateway() {
    local family=-4 routes hop gateway link
    local pattern=' via ((inet6 )?([^ ]+)) dev ([^ ]+)(.*)'
    [[ $ADDRESS != *:* ]] || family=-6
    routes=$(ip "$family" -oneline route show default) || return 0
    while [[ $routes =~ $pattern ]]; do
        hop=${BASH_REMATCH[1]} gateway=${BASH_REMATCH[3]} link=${BASH_REMATCH[4]} routes=${BASH_REMATCH[5]}
        [[ $link == "$INTERFACE" ]] || continue
        # The interface may also be in other networks.
        if [[ $gateway == fe80:* ||
            ($hop == "$gateway" && -n $(ip "$family" route show match "$gateway" root "$NETWORK")) ]]; then
            echo "$hop"
            return
        fi
    done
}

address_stop() {
    [[ -e $SETTINGS/announced ]] || return 0
    if [[ -z $IN_NAMESPACE ]]; then
        local interface present
        remove_routes
        reset_clients
        while read -r _ interface _ present _; do
            must "remove the address" ip address delete "$present" dev "$interface"
        done < <(ip -oneline address show to "${ADDRESS%/*}")
        end_forwarding || echo "cannot end the forwarded connections of $ADDRESS"
        ! has_local_route || fail "cannot remove the local route of ${ADDRESS%/*}"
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
