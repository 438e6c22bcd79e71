# The steps of a served volume: `bash steps STEP`, run by its units outside vastskyd's sandbox.
#
# vastskyd joins the files of this folder into one script beside the volume's `environment`, so the
# release that started a step also stops it. Every step can be repeated. They are not written in
# Python because clients wait for them, one after the other, during a failover. For the same reason
# they prefer builtins.
# Coreutils may be the Rust implementation: see docs/internals/testing.md.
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

# Leaves the type and the options in BASH_REMATCH. Unlike mountpoint(1), this does not access the
# file system, which may have failed.
is_mounted() { [[ $(</proc/self/mounts) =~ " $1 "([^ ]+)" "([^ ]+) ]]; }

flush() {
    must "write to the volume" python3 -ISc 'import ctypes, os, sys
if ctypes.CDLL(None, use_errno=True).syncfs(os.open(sys.argv[1], os.O_RDONLY)):
    sys.exit(os.strerror(ctypes.get_errno()))' "$MOUNT"
}
