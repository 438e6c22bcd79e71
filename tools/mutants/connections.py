"""Mutants of how long a connection to an export server lasts."""

from tools.mutants.mutant import mutant

_QUEUE = "vastskyd/transports/nbd/queue_limits.py"
_QUEUE_TESTS = "tests/transports/test_nbd_queue.py"

_SATURATION = "tests/sim/test_saturation.py"

MUTANTS = (
    mutant(
        "connection-ignores-other-load",
        "a disk that other hosts keep busy loses its legs",
        "vastskyd/storage/progress.py",
        ("busy |= name in used", "busy = False"),
        f"{_SATURATION}::test_load_of_other_hosts",
    ),
    mutant(
        "connection-excuses-a-hung-disk",
        "writes wait for a hung disk while another disk of its host is busy",
        "vastskyd/storage/progress.py",
        ("stalled=tuple(on_stalled)", "stalled=()"),
        f"{_SATURATION}::test_load_does_not_hide_a_hang",
    ),
    mutant(
        "connection-dead-without-a-read",
        "a restart cuts the healthy connections that it cannot probe",
        "vastskyd/transports/nbd/initiator.py",
        ("            return  # nothing was read;", "            works = False  #"),
        "tests/transports/test_nbd_devices.py::test_refused_probe_is_repeated",
    ),
    mutant(
        "connection-sample-decides",
        "only some connections to a silent server are examined and cut",
        "vastskyd/transports/nbd/sockets.py",
        ("if any(each.quiet_s < POLL_S for each in some):", "if some:"),
        "tests/transports/test_nbd_sockets.py",
    ),
    mutant(
        "connection-new-keys",
        "an encrypted connection ends after 2^24 records",
        "vastskyd/transports/nbd/tls.py",
        ("_VERSION = ssl.TLSVersion.TLSv1_2", "_VERSION = ssl.TLSVersion.TLSv1_3"),
        "tests/transports/test_tls.py::test_connection_keys_are_never_updated",
    ),
    mutant(
        "connection-zeroes-gigabytes",
        "a volume of one copy hangs when much of it is zeroed",
        _QUEUE,
        ("    | 1 << 5  # SEND_TRIM\n", "    | 1 << 5\n    | 1 << 6\n"),
        f"{_QUEUE_TESTS}::test_the_kernel_never_asks_for_gigabytes_of_zeros",
    ),
    mutant(
        "connection-overloads",
        "a slow disk is sent more than it can answer in time, again and again",
        _QUEUE,
        ("REQUESTS = 32\n", "REQUESTS = 128\n"),
        f"{_QUEUE_TESTS}::test_in_flight_requests_are_bounded",
    ),
)
