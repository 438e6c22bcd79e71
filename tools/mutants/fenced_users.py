"""Mutants of what keeps a fenced head's users from seeing a lost write succeed."""

from tools.mutants.mutant import Mutant, mutant

_TEARDOWN = "head/planning/teardown.py"
_WRITERS = "kernel/kill_writers.py"
_STACK = "kernel/stacks/stack.py"
_PROCESSES = "kernel/stacks/processes.py"

_PLAN = "tests/head/test_assembly.py::test_writers_are_killed_before_queued_io_fails"
_KERNEL = "tests/kernel/test_kill_writers.py::test_"
_KILLED = _KERNEL + "writers_are_killed[{}]"
_FENCED = "tests/sim/test_fenced_writes.py::test_"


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
        ("killed = await kernel.dm.end_writers(self.dm_name)", "killed = ()"),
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
        ('fields[1][1::2] == "ws"', "False"),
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
        "gates-stay-open",
        "a user that cannot be killed sees its flush succeed",
        _TEARDOWN,
        ("[CloseGates(tuple(gated))] if used and gated else []", "[]"),
        _FENCED + "the_write_of_a_server_in_the_kernel_fails[{}]",
    ),
    _fence(
        "adopted-without-gates",
        "a volume that the previous release has attached gets no gates",
        "head/planning/assembly.py",
        ("        or seen.lacks_gate\n", ""),
        _FENCED + "a_volume_of_the_previous_release_gets_gates[{}]",
    ),
    _fence(
        "own-leg-waits-for-search",
        "the new head waits for the old head's search for users",
        "head/writers.py",
        ("() if search.done() else action.local", "()"),
        _FENCED + "the_new_head_does_not_wait_for_a_slow_search",
    ),
)
