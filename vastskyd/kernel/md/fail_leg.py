"""Fails a leg of an md array, by default only one that it can do without.

If md is asked to fail the last in-sync leg, it keeps the leg but breaks the array: every later
write fails until the array is assembled again (drivers/md/raid1.c, raid1_error; `fail_last_dev`
only makes the leg fail too). A parity array fails any leg, and breaks if too few are left
(drivers/md/raid5.c, raid5_error). So the request is made right after md has shown enough other legs
in sync.

But md changes an array under a lock that it holds while it writes superblocks, and a leg may queue
these writes. A request would wait for the lock, and be executed later regardless of what has
happened to the other legs. So a harmless write, which leaves an attribute unchanged, waits for the
lock first. A short-lived process does all this, because a process that waits for the lock can be
killed (drivers/md/md.h, mddev_lock), and its request is then never executed.
"""

import asyncio

from vastskyd.kernel import subprocesses
from vastskyd.kernel.md import attributes
from vastskyd.model.errors import ConflictError, DeviceError, LateError

TIMEOUT_S = 10.0
# The first timeout. It doubles, because a busy host takes longer to start the process.
_TRY_S = 1.0
_LAST = 3
_SCRIPT = f"""
read -r count < "$1/dev-$2/errors" && echo "$count" > "$1/dev-$2/errors"
read -r state < "$1/dev-$2/state" && read -r places rest < "$1/raid_disks" &&
read -r missing < "$1/degraded" || exit 0
read -r level < "$1/level"
case $level in
raid5) allowed=1;;
raid6) allowed=2;;
*) allowed=$((places - 1));;
esac
# A working member of a raid1 can show "faulty" too (attributes.is_faulty).
case $level,$state in
raid[56],faulty*) exit 0;;
*in_sync*) [ "$missing" -lt $allowed ] || [ "$3" ] || exit {_LAST};;
*spare*) ;;
*faulty*) exit 0;;
esac
# A broken array returns an error although it has failed the member.
echo faulty > "$1/dev-$2/state" || grep faulty "$1/dev-$2/state" | grep -qv -e in_sync -e spare
"""


async def fail(array: str, member: str, *, even_last: bool = False) -> None:
    """Fails the leg, if it is still a working member. Both arguments are kernel names. Raises
    ConflictError if too few would be left in sync, unless `even_last` is set."""
    command = ["sh", "-c", _SCRIPT, "fail", str(attributes.directory(array)), member]
    command += ["even-last"] if even_last else []
    loop = asyncio.get_running_loop()
    deadline_s, try_s = loop.time() + TIMEOUT_S, _TRY_S
    while True:
        try:
            outcome = await subprocesses.run(command, try_s, ok=range(256))
        except DeviceError as error:  # killed
            if loop.time() > deadline_s:
                what = f"md cannot fail {member} now: it is writing superblocks of {array}"
                raise LateError(what) from error
            try_s *= 2
            continue
        if outcome.status == _LAST:
            raise ConflictError(f"{array} has too few legs in sync to do without {member}")
        if outcome.status:
            raise outcome.failure()
        return
