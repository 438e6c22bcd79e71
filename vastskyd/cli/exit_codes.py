"""Defines the exit codes, and prints errors with a hint."""

from vastskyd.cli.notices import print_withheld
from vastskyd.cli.output.text import say
from vastskyd.model.errors import VastskyError

OK = 0
FAILED = 1
USAGE = 2
INTERRUPTED = 130

# Errors that are not listed exit with FAILED.
_CODES = {
    "Invalid": USAGE,
    "NotFound": 3,
    "Exists": 4,
    "Busy": 4,
    "Conflict": 4,
    "AddressInUse": 4,
    "Unreachable": 5,
    "Denied": 6,
    "DeniedCanObtain": 6,
    "DeniedDismissed": 6,
    "NoSpace": 7,
}
# Hints for errors that come without one.
_HINTS = {
    "Invalid": "see `vastskyctl COMMAND --help`",
    "NotFound": "see `vastskyctl volume list`, `vastskyctl disk list` and `vastskyctl node list`",
    "Exists": "choose another name",
    "Busy": "stop the programs that use it, then try again",
    "Conflict": "see `vastskyctl status` and `vastskyctl job list`",
    "NoSpace": "`vastskyctl disk list --all` shows free space, and disks that can be enrolled",
    "Unreachable": "`vastskyctl status --local` shows the state of this host without the manager",
    "Denied": "run it as root: sudo vastskyctl ...",
    "DeniedCanObtain": "run it as root: sudo vastskyctl ..., or on a terminal to enter a password",
    "DeniedDismissed": "enter the password, or run it as root: sudo vastskyctl ...",
}
_DEFAULT_HINT = "see `vastskyctl status` and `journalctl -u vastskyd`"

HELP = (
    "Exit codes: 0 success, 1 failure, 2 usage error, 3 not found, 4 busy or in conflict with the"
    " current state, 5 vastskyd or the manager cannot be reached, 6 permission denied, 7 no space,"
    " 130 interrupted."
)


def print_error(error: VastskyError) -> None:
    error.hint = error.hint or _HINTS.get(error.code, _DEFAULT_HINT)
    print_withheld()
    say(f"vastskyctl: {error.message}", err=True)
    say(f"hint: {error.hint}", err=True)


def exit_code(error: VastskyError) -> int:
    return _CODES.get(error.code, FAILED)
