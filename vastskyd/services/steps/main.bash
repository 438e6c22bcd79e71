# Runs the step that the first argument names.

case ${1:-} in
mount_start | mount_reload | mount_stop | net_start | net_settings | net_stop) "$1" ;;
address_start | address_reload | address_stop | nfs_run | nfs_reload | guard_host) "$1" ;;
record_group) "$1" ;;
*) fail "unknown step '${1:-}'" ;;
esac
