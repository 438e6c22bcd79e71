"""Mutants of how long a connection to an export server lasts."""

from tools.mutants.mutant import mutant

_QUEUE = "vastskyd/transports/nbd/queue_limits.py"
_QUEUE_TESTS = "tests/transports/test_nbd_queue.py"

_SATURATION = "tests/sim/test_saturation.py"

_UNUSED = "vastskyd/storage/unused_exports.py"
_FIRST_DRAIN = "tests/sim/test_first_drain.py"

MUTANTS = (
    mutant(
        "drain-omitted-every-time",
        "an export counts as unused after its head has connected",
        _UNUSED,
        ("        self.forget(extent)\n        return export", "        return export"),
        f"{_FIRST_DRAIN}::test_only_the_first_request_of_each_epoch_drains_nothing",
    ),
    mutant(
        "drain-omitted-after-a-server-restart",
        "an export that is added again counts as unused",
        _UNUSED,
        (" and self._epochs.get(export.extent) == export.epoch:", ":"),
        f"{_FIRST_DRAIN}::test_export_of_a_restarted_server_is_drained",
    ),
    mutant(
        "drain-trusts-the-desired-state",
        "an outdated desired state makes a used epoch look new",
        _UNUSED,
        (" and record.epoch < spec.epoch:", ":"),
        f"{_FIRST_DRAIN}::test_epoch_of_an_earlier_daemon_is_drained[desired-state]",
    ),
    mutant(
        "drain-trusts-the-disk",
        "a reverted disk makes a used epoch look new",
        _UNUSED,
        (
            "            if old is None or new is None",
            "            if old is None and new is not None:\n"
            "                self._begin_epoch(new)\n"
            "            elif new is None",
        ),
        f"{_FIRST_DRAIN}::test_epoch_of_an_earlier_daemon_is_drained[disk]",
    ),
    mutant(
        "drain-ignores-an-existing-export",
        "an outdated desired state and a reverted disk make an exported epoch look new",
        _UNUSED,
        (" or self.has_seen(spec)", ""),
        f"{_FIRST_DRAIN}::"
        "test_epoch_with_a_surviving_export_is_drained_although_all_else_is_outdated",
    ),
    mutant(
        "drain-misses-an-early-request",
        "a request that began before the epoch rose is not counted",
        "vastskyd/storage/service.py",
        ("self._unused.forget(extent)", "pass"),
        f"{_FIRST_DRAIN}::test_request_that_began_before_the_epoch_counts_as_the_first",
    ),
    mutant(
        "drain-omitted-for-every-transport",
        "an export counts as unused although iscsid can log in without a request",
        _UNUSED,
        ("export.transport is Transport.NBD and ", ""),
        f"{_FIRST_DRAIN}::test_only_an_nbd_export_counts_as_unused",
    ),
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
