"""Mutants of the search that keeps a fenced head's users from seeing a lost write succeed."""

from tools.mutants.mutant import Mutant, mutant

_TEARDOWN = "head/planning/teardown.py"
_WRITERS = "kernel/kill_writers.py"
_STACK = "kernel/stacks/stack.py"
_PROCESSES = "kernel/stacks/processes.py"

_PLAN = "tests/head/test_assembly.py::test_writers_are_killed_before_queued_io_fails"
_KERNEL = "tests/kernel/test_kill_writers.py::test_"
_KILLED = _KERNEL + "writers_are_killed[{}]"
_DOUBT = _KERNEL + "a_doubt_is_reported_until_its_program_has_ended[{}]"
_WITHHELD = "tests/sim/test_withheld_writes.py::test_"
_BLOCKED = _WITHHELD + "the_write_stays_blocked_and_nothing_else_waits_for_it"


def _fence(name: str, off: str, file: str, change: tuple[str, str], test: str) -> Mutant:
    return mutant(f"fence-{name}", off, f"vastskyd/{file}", change, test)


MUTANTS = (
    _fence(
        "writers-live",
        "queued I/O is failed while its writers still run",
        _TEARDOWN,
        ("local) for name in tops]", "local) for name in ()]"),
        _PLAN,
    ),
    _fence(
        "writers-end-late",
        "all legs are failed before the writers are killed",
        _TEARDOWN,
        ("[HoldLegIo(leg.name) for leg in used", "[FailLegIo(leg.name) for leg in used"),
        _PLAN,
    ),
    _fence(
        "writers-not-looked-for",
        "the step that kills writers has no effect",
        "head/planning/actions.py",
        ("killed = await kernel.dm.end_writers(self.dm_name, self.at_risk)", "killed = ()"),
        "tests/sim/test_head_service.py::test_writers_of_a_fenced_volume_get_no_acknowledgement",
    ),
    _fence(
        "writers-not-killed",
        "writers are found but not killed",
        _WRITERS,
        ("os.kill(pid, signal.SIGKILL)", "os.kill(pid, 0)"),
        _KILLED.format("device"),
    ),
    _fence(
        "writers-of-files",
        "programs with a file on the volume open are not found",
        _STACK,
        (
            "return file.mount_id in self.mount_ids or file.file_system in self.numbers",
            "return False",
        ),
        _KILLED.format("file"),
    ),
    _fence(
        "writers-that-mapped",
        "programs that write by a mapping are not found",
        _PROCESSES,
        ("            user.writes |= writes\n", ""),
        _KILLED.format("mapped file"),
    ),
    _fence(
        "writers-that-mapped-the-device",
        "programs that have the device itself mapped are not found",
        _PROCESSES,
        ('fields[5].startswith("/dev/")', "False"),
        _KILLED.format("mapped device"),
    ),
    _fence(
        "writers-of-the-device",
        "programs that have the device itself open are not found",
        _STACK,
        ("return file.device in self.numbers", "return False"),
        _KILLED.format("device"),
    ),
    _fence(
        "writers-on-overlays",
        "programs that write through an overlay are not found",
        _STACK,
        ("items() if self.has(upper)}", "items() if False}"),
        _KILLED.format("overlay"),
    ),
    _fence(
        "writers-on-loops",
        "programs that write through a loop device are not found",
        _STACK,
        ("= dict(_backing_files())", "= {}"),
        _KILLED.format("loop"),
    ),
    _fence(
        "later-syncs",
        "a program can sync a file after the release",
        _WRITERS,
        ("        file_systems.shut_down(stack)\n", ""),
        _KERNEL + "a_shell_in_its_directory_is_spared_and_cannot_sync[ext4]",
    ),
    _fence(
        "late-stall",
        "a process that stalls between two searches is ignored",
        _WRITERS,
        ("e.doubt in processes.UNANSWERED", "False"),
        _KERNEL + "a_process_that_stalls_after_the_first_search_keeps_the_writes_blocked",
    ),
    _fence(
        "stalled-writers",
        "the searches of two volumes wait for each other's stalled writers",
        _WRITERS,
        ("if is_only_stalled:", "if False:"),
        _KERNEL + "the_stalled_writers_of_two_volumes_do_not_protect_each_other",
    ),
    _fence(
        "readers",
        "a program that could sync a read-only descriptor is spared",
        _WRITERS,
        ("user.has_files or ", ""),
        _KERNEL + "readers_are_killed_because_they_could_sync",
    ),
    _fence(
        "waiting-programs",
        "a program that waits for a change of a directory is spared",
        _WRITERS,
        (" or waits_for_io(user.pid)", ""),
        _KERNEL + "a_program_that_waits_for_a_directory_is_killed",
    ),
    _fence(
        "namesakes",
        "any directory with the upper directory's path is taken for it",
        _STACK,
        (' and _changed_ns(f"{PROC}/{pid}/root{path}") == changed_ns', ""),
        _DOUBT.format("namesake of the upper directory"),
    ),
    _fence(
        "other-unmounts",
        "another device's unmount explains an unknown user",
        "kernel/stacks/opens.py",
        ("    if counts[Transient.UNMOUNT]:", "    if False:"),
        _KERNEL + "the_unmount_of_another_device_explains_nothing",
    ),
    _fence(
        "unexplained-opens",
        "an open that the search cannot explain is ignored",
        "kernel/stacks/opens.py",
        ("count_opens(users, number)) > 0", "count_opens(users, number)) > 1"),
        _DOUBT.format("descriptor in a socket"),
    ),
    _fence(
        "untraced-overlays",
        "an overlay whose upper directory cannot be found is ignored",
        _PROCESSES,
        ("return mount.number in self._stack.unresolved", "return False"),
        _DOUBT.format("moved upper directory"),
    ),
    _fence(
        "servers-answer",
        "the writes of a user that cannot be killed are released",
        _TEARDOWN,
        ("AtRisk.WRITES if has_arrays", "AtRisk.NOTHING if has_arrays"),
        _BLOCKED,
    ),
    _fence(
        "thin-flushes",
        "a user that cannot be killed sees a thin volume's flush succeed",
        _TEARDOWN,
        ("volume in observed.pools or ", ""),
        _WITHHELD + "an_idle_server_counts_if_it_could_flush",
    ),
    _fence(
        "own-leg-waits",
        "the new head waits for the leg of a head with blocked writes",
        "head/withheld.py",
        ("await self._park(leg)", "pass"),
        _BLOCKED,
    ),
    _fence(
        "own-leg-waits-for-search",
        "the new head waits for the old head's search for users",
        "head/withheld.py",
        ("not search.done() or search.exception()", "search.done() and search.exception()"),
        _WITHHELD + "the_new_head_does_not_wait_for_a_slow_search",
    ),
    _fence(
        "shutdown-answers",
        "a shutdown releases blocked writes while the network is up",
        "head/shutdown.py",
        ("        await self._kernel.shutdown.stop_network()\n", ""),
        _WITHHELD + "a_shutdown_releases_it_only_without_a_network",
    ),
)
