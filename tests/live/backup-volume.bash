#!/bin/bash
# backup-volume NAME DIRECTORY
set -euo pipefail
name=$1
cd "$2"
now=$(date -u +%Y%m%d-%H%M%S)
today=${now%-*}
last=$(find . -path './2???????-??????/2*' | sort | tail -n 1)
base=backup-$(basename "${last%.*}")

vastskyctl snapshot create "$name@backup-$now"
trap 'vastskyctl snapshot delete "$name@backup-$now" --yes' EXIT
vastskyctl volume show "$name@$base" &>/dev/null || base=
if [[ $base && $last == "./$today-"* ]]; then
    vastskyctl volume export "$name@backup-$now" "${last%/*}/$now.incremental" --since "$base"
else
    mkdir "$now"
    vastskyctl volume export "$name@backup-$now" "$now/$now.full"
fi
trap - EXIT
[[ -z $base ]] || vastskyctl snapshot delete "$name@$base" --yes

oldest=$(date -u -d "$today -30 days" +%Y%m%d)
for chain in 2???????-??????; do
    [[ ! $chain < $oldest ]] || rm -r "$chain"
done
