"""Tests vastskyctl on a terminal: progress bar, colours, prompts, and shell completion."""

import os
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from tests.cli.command_fixtures import _command, _commands
from tests.cli.terminal_fixtures import CTL, LIMIT_S, Terminal, changes, complete
from tests.dbus.fake_cluster import DISKS, GIB, VOLUMES, WITH_SNAPSHOTS, FakeCluster, job
from tests.requirements import require_program
from vastskyd.cli.main import main
from vastskyd.dbus.blocking_connection import BlockingConnection, Call, Reply
from vastskyd.dbus.object_paths import BUS_NAME
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError, UnreachableError

COMPLETIONS = Path(__file__).resolve().parents[2] / "packaging/completions"


def test_jobs_show_a_progress_bar(cluster: FakeCluster) -> None:
    cluster.steps = [
        job(done_bytes=n * GIB, total_bytes=4 * GIB, message="copying") for n in range(4)
    ]
    with Terminal("volume", "create", "data", "1G") as terminal:
        terminal.read_until("copying")
        terminal.read_until("4.0 GiB")
        cluster.steps.append(job(state=JobState.DONE))
        assert terminal.finish() == 0
        assert terminal.said.rstrip().endswith("create data: done")


def test_indeterminate_progress_bar_has_no_sizes(cluster: FakeCluster) -> None:
    cluster.steps = [job(message=f"waiting for m{n}") for n in range(4)]
    with Terminal("volume", "attach", "data") as terminal:
        terminal.read_until("waiting for m")
        cluster.steps.append(job(state=JobState.DONE))
        assert terminal.finish() == 0
        assert "bytes" not in terminal.said
        assert "?" not in terminal.said.replace("\x1b[?25", "")


def test_ctrl_c_names_the_running_job(cluster: FakeCluster) -> None:
    cluster.steps = [job(message="copying")]
    with Terminal("volume", "create", "data", "1G") as terminal:
        terminal.read_until("copying")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.finish() == 130
        assert "vastskyctl job wait j1" in terminal.said
        assert "Traceback" not in terminal.said


def test_delete_asks_for_confirmation(cluster: FakeCluster) -> None:
    with Terminal("volume", "delete", "data") as terminal:
        terminal.read_until("all its data?")
        terminal.write("n\n")
        assert terminal.finish() == 1
        assert "not confirmed" in terminal.said
    assert not changes(cluster)
    with Terminal("volume", "delete", "data") as terminal:
        terminal.read_until("all its data?")
        terminal.write("y\n")
        assert terminal.finish() == 0
    assert changes(cluster) == [requests.DeleteVolume(volume="data")]


QUESTIONS = {
    ("volume", "delete", "data"): "all its data?",
    ("volume", "failover", "data", "m1"): "Continue?",
    ("cluster", "recover"): "the manager's database?",
}


@pytest.mark.parametrize("command", QUESTIONS, ids=" ".join)
def test_ctrl_c_at_a_prompt_changes_nothing(cluster: FakeCluster, command: tuple[str, ...]) -> None:
    cluster.recovery = msgspec.structs.replace(cluster.recovery, missing=())
    with Terminal(*command) as terminal:
        terminal.read_until(QUESTIONS[command])
        terminal.interrupt()
        assert terminal.finish() == 130
        assert "Traceback" not in terminal.said
        assert "Aborted" not in terminal.said
    assert not changes(cluster)
    assert not any(isinstance(each, requests.FinishRecovery) for each in cluster.asked)


@pytest.mark.parametrize(
    ("command", "status"),
    [(("volume", "delete", "dat"), 3), (("volume", "delete", "data"), 4),
     (("volume", "failover", "dat"), 3), (("volume", "failover", "data", "m1"), 4)],
    ids=str,
)  # fmt: skip
def test_invalid_changes_fail_before_the_prompt(
    cluster: FakeCluster, command: tuple[str, ...], status: int
) -> None:
    cluster.refuse = lambda request: (
        ConflictError("it cannot be done") if isinstance(request, requests.ChangeRequest) else None
    )
    with Terminal(*command) as terminal:
        assert terminal.finish() == status
        assert "?" not in terminal.said
    assert not changes(cluster)


def test_the_prompt_names_only_volumes_that_can_be_deleted(cluster: FakeCluster) -> None:
    with Terminal("volume", "delete", "dat", "data", "empty") as terminal:
        terminal.read_until("Delete volumes data, empty and all their data?")
        terminal.write("y\n")
        assert terminal.finish() == 3
        assert "there is no volume dat" in terminal.said
        assert "1 of 3 failed: dat" in terminal.said
    assert len(changes(cluster)) == 2


def test_snapshot_confirmation_prompts(cluster: FakeCluster) -> None:
    cluster.volumes = (WITH_SNAPSHOTS, VOLUMES[1])
    asked = {
        ("delete", "data"): "Delete volume data (with 2 snapshots) and all its data?",
        ("delete", "data@monday"): "Delete snapshot data@monday?",
        ("delete", "empty", "data@monday"): "Delete volume empty and all its data, and snapshot"
        " data@monday?",
        ("rollback", "data@monday"): "Its current contents will be saved as a new snapshot.",
    }
    for command, question in asked.items():
        with Terminal("volume", *command) as terminal:
            terminal.read_until(question)
            terminal.write("n\n")
            assert terminal.finish() == 1
    assert not changes(cluster)


@pytest.mark.parametrize("command", ["delete", "rollback"])
def test_no_prompt_for_an_unknown_snapshot(cluster: FakeCluster, command: str) -> None:
    with Terminal("volume", command, "data@sunday") as terminal:
        assert terminal.finish() == 3
        assert "volume data has no snapshot sunday" in terminal.said
        assert "?" not in terminal.said


INTERRUPTED_WHILE_IT_LOADS = """
import os, signal, sys
class Interrupts:
    def find_spec(self, name, path=None, target=None):
        if name == sys.argv[1]:
            os.kill(os.getpid(), signal.SIGINT)
sys.meta_path.insert(0, Interrupts())
from vastskyd.cli.start import main
main()
"""


@pytest.mark.parametrize("module", ["vastskyd.cli.main", "click", "vastskyd.model.api.requests"])
def test_ctrl_c_while_modules_are_loaded(module: str) -> None:
    done = subprocess.run(
        [sys.executable, "-c", INTERRUPTED_WHILE_IT_LOADS, module],
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert (done.returncode, done.stdout, done.stderr) == (130, "", "")


@pytest.mark.parametrize("command", ["volume create data 1G", "volume set data"])
def test_only_a_terminal_is_told_the_limits_of_a_mirror(cluster, run, command) -> None:
    words = f"{command} --layout mirror --no-wait".split()
    with Terminal(*words) as terminal:
        assert terminal.finish() == 0
        assert terminal.said.count("--layout raid1") == 1
    in_script = run(*words)
    assert "raid1" not in in_script.stdout + in_script.stderr


def test_colours_are_for_terminals(cluster: FakeCluster) -> None:
    with Terminal("volume", "list") as terminal:
        assert terminal.finish() == 0
        assert "\x1b[33mdegraded" in terminal.said


@pytest.mark.parametrize("environment", [{"NO_COLOR": "1"}, {"TERM": "dumb"}], ids=str)
def test_colours_can_be_switched_off(cluster: FakeCluster, environment: dict[str, str]) -> None:
    with Terminal("volume", "list", more=environment) as terminal:
        assert terminal.finish() == 0
        assert "degraded" in terminal.said
        assert "\x1b" not in terminal.said


def test_an_empty_no_color_is_ignored(cluster: FakeCluster) -> None:
    with Terminal("volume", "list", more={"NO_COLOR": ""}) as terminal:
        assert terminal.finish() == 0
        assert "\x1b[33mdegraded" in terminal.said


def test_watching(cluster: FakeCluster) -> None:
    with Terminal("status", "--watch") as terminal:
        terminal.read_until("Problems")
        terminal.read_until("Ctrl-C to quit")
        terminal.read_until("\x1b[33mdegraded")
        cluster.fault = UnreachableError("the manager did not answer")
        terminal.read_until("the manager did not answer")
        assert "Problems" not in terminal.said.rpartition("\x1b[H")[2]
        cluster.fault = None
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.finish() == 130
        assert "Traceback" not in terminal.said


def test_watching_on_a_dumb_terminal(cluster: FakeCluster) -> None:
    with Terminal("status", "--watch", more={"TERM": "dumb"}) as terminal:
        terminal.read_until("Problems")
        assert "\x1b" not in terminal.said
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.finish() == 130


def test_watching_on_a_small_screen(cluster: FakeCluster) -> None:
    with Terminal("status", "--watch", more={"LINES": "7"}) as terminal:
        terminal.read_until("more lines")
        page = terminal.said.rpartition("\x1b[H")[2]
        assert "Health" in page
        assert "Problems" not in page
        assert page.count("\n") <= 6
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.finish() == 130


def test_following_events(cluster: FakeCluster) -> None:
    events = cluster.events
    cluster.events = events[:2]
    with Terminal("events", "--follow", "-n", "1") as terminal:
        terminal.read_until("thing 2")
        cluster.events = events[:3]
        terminal.read_until("thing 3")
        assert terminal.said.count("thing 2") == 1
        assert "thing 1" not in terminal.said


@pytest.mark.usefixtures("cluster")
def test_completion_offers_live_names() -> None:
    assert complete("volume", "show", "") == ["data", "empty"]
    assert complete("volume", "attach", "data", "") == ["m1"], "heads only"
    assert complete("volume", "set", "data", "--standby", "") == ["m1", "any"]
    assert complete("node", "remove", "st") == ["store2"]
    assert complete("volume", "move", "data", "") == complete("volume", "attach", "data", "")
    assert complete("volume", "move", "--home", "other", "") == complete("volume", "show", "")
    assert complete("disk", "list", "--node", "") == ["m1", "store2"]
    assert complete("disk", "retire", "") == complete("disk", "show", "m") == ["m1:/dev/sdb"]
    assert complete("disk", "show", "d") == ["d1"], "ids only on request"
    assert complete("volume", "detach", "data", "") == ["empty"], "each name is offered once"
    assert complete("disk", "retire", "m1:/dev/sdb", "m") == []
    assert complete("disk", "enrol", "") == ["m1", "store2"]
    assert complete("disk", "enrol", "store2", "") == ["/dev/sdc"]
    assert complete("disk", "enrol", "m1", "") == [], "enrolled disks are not offered"
    assert complete("disk", "enrol", "store2", "/dev/sdc", "") == []
    assert complete("disk", "enrol", "store2:") == ["store2:/dev/sdc"]
    assert complete("disk", "enrol", "m1:/dev/sda", "") == ["store2:/dev/sdc"]
    assert complete("disk", "enrol", "store2:/dev/sdc", "") == [], "each disk is offered once"
    assert complete("job", "wait", "") == complete("job", "show", "") == ["j1"]
    assert complete("config", "show", "scr") == ["scrub.interval_h", "scrub.start_hours", "scrub"]
    assert "create" in complete("volume", "c")


def test_completion_offers_snapshots(cluster: FakeCluster) -> None:
    cluster.volumes = (WITH_SNAPSHOTS, VOLUMES[1])
    both = [f"data@{each.name}" for each in WITH_SNAPSHOTS.snapshots]
    assert complete("volume", "delete", "") == ["data", "empty"], "snapshots only on request"
    assert complete("volume", "delete", "da") == ["data", *both]
    assert complete("volume", "show", "data@m") == ["data@monday"]
    assert complete("volume", "detach", "data@monday", "data@") == [both[1]]
    assert complete("volume", "rollback", "") == both
    assert complete("volume", "grow", "data") == ["data"]


@pytest.mark.parametrize("path", [(), *_commands(main)], ids=" ".join)
def test_completion_offers_every_option(path: tuple[str, ...]) -> None:
    command = _command(path) if path else main
    names = (name for param in command.params for name in (*param.opts, *param.secondary_opts))
    long = {name for name in names if name.startswith("--")}
    assert set(complete(*path, "--")) == long | {"--help"}


def test_completion_prefers_short_device_names(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    lasting = "/dev/disk/by-id/nvme-S5H9"
    disk = msgspec.structs.replace(DISKS[0], path=lasting, device="/dev/nvme0n1")
    free = msgspec.structs.replace(disk, id="", path=f"{lasting}X", device="/dev/nvme1n1")
    monkeypatch.setattr("tests.dbus.fake_cluster.DISKS", (disk, free))
    assert complete("disk", "retire", "") == ["m1:/dev/nvme0n1"]
    assert complete("disk", "retire", "/") == ["/dev/nvme0n1"], "only disks of this host"
    assert complete("disk", "show", "/dev/disk") == [lasting]
    assert complete("disk", "show", "m1:/dev/disk") == [f"m1:{lasting}"]
    assert complete("disk", "enrol", "/") == ["/dev/nvme1n1"]
    assert complete("disk", "enrol", "/dev/disk/") == [f"{lasting}X"]


def test_completion_offers_every_command() -> None:
    for *before, last in _commands(main):
        assert last in complete(*before, "")


def test_completion_offers_the_disks_of_this_host(cluster: FakeCluster) -> None:
    cluster.change(node="store2")
    assert complete("disk", "enrol", "") == ["m1", "store2", "/dev/sdc"]
    assert complete("disk", "enrol", "/d") == ["/dev/sdc"]
    assert complete("disk", "enrol", "/dev/sdc", "") == []


@pytest.fixture
def program(tmp_path: Path) -> Path:
    """Returns the path of an executable vastskyctl whose completion waits for a busy machine."""
    found = tmp_path / "bin" / "vastskyctl"
    found.parent.mkdir()
    code = f"from vastskyd.cli import completion; completion.LIMIT_S = {LIMIT_S}; {CTL[-1]}"
    found.write_text(f'#!/bin/sh\nexec {shlex.join([*CTL[:-1], code])} "$@"\n')
    found.chmod(0o755)
    return found


def in_shell(program: Path, *command: str) -> str:
    """Returns the output of a shell in which vastskyctl is installed."""
    require_program(command[0], command[0])
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=LIMIT_S, check=True,
        env=os.environ | {"PATH": f"{program.parent}:{os.environ['PATH']}",
                          "HOME": str(program.parent)},
    )  # fmt: skip
    assert not done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("words", "offered"),
    [
        (["volume", "show", ""], ["data", "empty"]),
        (["volume", "attach", "data", "m"], ["m1"]),
        (["vol"], ["volume"]),
        (["volume", "create", "data", "1G", "--st"], ["--standby"]),
        (["--no-a"], ["--no-ask-password"]),
        (["cluster", "init", "--role", "st"], ["storage"]),
        # bash splits words at ":" and "=", and replaces only the last part.
        (["disk", "show", "m1", ":", "/dev"], ["/dev/sdb"]),
        (["disk", "show", "m1", ":"], ["/dev/sdb"]),
        (["disk", "enrol", "m1", ":", "/dev/sda", "store2", ":", "/d"], ["/dev/sdc"]),
        (["disk", "show", "m"], ["m1:/dev/sdb"]),
        (["volume", "show", "data", "@", "m"], ["monday"]),
        (["volume", "show", "data", "@"], ["monday", "20231115-221320"]),
        (["volume", "rollback", "data@m"], ["data@monday"]),  # with `shopt -u hostcomplete`
        (["cluster", "init", "--role", "=", "st"], ["storage"]),
        (["cluster", "init", "--role", "="], ["manager", "storage", "head"]),
    ],
)
def test_completion_in_bash(
    cluster: FakeCluster, program: Path, words: list[str], offered: list[str]
) -> None:
    cluster.volumes = (WITH_SNAPSHOTS, VOLUMES[1])
    typed = shlex.join(["vastskyctl", *words])
    script = f"""
        source {COMPLETIONS / "vastskyctl"}
        COMP_WORDS=({typed}) COMP_CWORD={len(words)}
        $(complete -p vastskyctl | sed "s/.* -F \\([^ ]*\\) .*/\\1/") vastskyctl
        printf "%s\\n" "${{COMPREPLY[@]}}"
    """
    assert in_shell(program, "bash", "--norc", "-c", script).split() == offered


def test_completion_in_bash_quotes_special_characters(cluster: FakeCluster, program: Path) -> None:
    """udev escapes characters in names of disks as a backslash, x and two digits."""
    odd = msgspec.structs.replace(cluster.volumes[0], name=r"od\x20d $(x)")
    cluster.volumes = (odd,)
    script = f"""
        source {COMPLETIONS / "vastskyctl"}
        COMP_WORDS=(vastskyctl volume show o) COMP_CWORD=3
        _vastskyctl_completion vastskyctl
        eval "set -- ${{COMPREPLY[0]}}"
        printf "%s|" "$@"
    """
    assert in_shell(program, "bash", "--norc", "-c", script) == rf"{odd.name}|"


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("volume show ", ["data", "empty"]),
        ("volume attach data m", ["m1"]),
        ("disk show m1:", ["m1:/dev/sdb"]),
        ("volume create data 1G --st", ["--standby\tHeads to fail over to"]),
        ("vol", ["volume\tCreate, attach, change and delete volumes."]),
    ],
)
def test_completion_in_fish(program: Path, line: str, offered: list[str]) -> None:
    script = f"source {COMPLETIONS / 'vastskyctl.fish'}; complete -C 'vastskyctl {line}'"
    said = in_shell(program, "fish", "--no-config", "-c", script).splitlines()
    assert len(said) == len(offered)
    assert all(map(str.startswith, said, offered))


ZSH = """
    zmodload zsh/zpty
    zpty shell zsh -f -i
    zpty -w shell "PS1= fpath=({directory} $fpath); autoload -Uz compinit; compinit -u -D"
    zpty -w shell "zstyle ':completion:*' list-colors ''; LISTMAX=1000; echo rea''dy"
    zpty -r -m shell said '*ready*'
    zpty -w -n shell $'vastskyctl {line}\t'
    zpty -r -m shell said '*{wanted}*' && print -- found
    zpty -d shell
"""


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("line", "wanted"),
    [
        ("volume show d", "vastskyctl volume show data"),
        ("volume att", "volume attach"),
        ("volume create data 1G --st", "data 1G --standby"),
        ("disk show m", "disk show m1:/dev/sdb"),
        ("disk show m1:", "disk show m1:/dev/sdb"),
        ("volume ", "Verify the copies or the"),
    ],
)
def test_completion_in_zsh(program: Path, line: str, wanted: str) -> None:
    script = ZSH.format(directory=COMPLETIONS, line=line, wanted=wanted)
    assert in_shell(program, "zsh", "-f", "-c", script) == "found\n"


def test_completion_never_fails(monkeypatch: pytest.MonkeyPatch, cluster: FakeCluster) -> None:
    cluster.fault = KeyError("inside")
    assert complete("volume", "show", "") == []
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/nonexistent/bus")
    assert complete("volume", "show", "") == []


ASKED = {
    "bash": "source {file}; COMP_WORDS=(vastskyctl v) COMP_CWORD=1"
    " _vastskyctl_completion vastskyctl",
    "fish": "source {file}; complete -C 'vastskyctl v'",
    "zsh": "compdef() {{}}; words=(vastskyctl v) CURRENT=2; source {file}; _vastskyctl_completion",
}
FILES = {"bash": "vastskyctl", "fish": "vastskyctl.fish", "zsh": "_vastskyctl"}
BARE = {"bash": "--norc", "fish": "--no-config", "zsh": "-f"}


@pytest.mark.parametrize("shell", ASKED)
def test_completion_hides_the_errors_of_vastskyctl(program: Path, shell: str) -> None:
    """As during an upgrade. `in_shell` checks that standard error is empty."""
    program.write_text("#!/bin/sh\necho Traceback >&2; exit 1\n")
    script = ASKED[shell].format(file=COMPLETIONS / FILES[shell])
    assert in_shell(program, shell, BARE[shell], "-c", f"{script}; true") == ""


@pytest.mark.usefixtures("bus_address")
def test_completion_does_not_start_vastskyd(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pressing Tab must not start a vastskyd that an administrator has stopped."""
    called: list[Call] = []
    call = BlockingConnection.call

    def noted(bus: BlockingConnection, message: Call, deadline_s: float) -> Reply:
        called.append(message)
        return call(bus, message, deadline_s)

    monkeypatch.setattr(BlockingConnection, "call", noted)
    assert complete("volume", "show", "") == []
    assert complete("disk", "enrol", "") == []
    to_vastskyd = [each for each in called if each.destination == BUS_NAME]
    assert to_vastskyd
    assert not any(each.auto_start for each in to_vastskyd)


def test_completion_stops_after_an_unanswered_request(
    monkeypatch: pytest.MonkeyPatch, cluster: FakeCluster
) -> None:
    """Each unanswered request takes a second."""
    cluster.fault = UnreachableError("the manager did not answer")
    assert complete("disk", "enrol", "") == []
    assert len(cluster.asked) == 1


def test_shipped_completions_call_the_program() -> None:
    shipped = {path.name: path.read_text() for path in COMPLETIONS.glob("*vastskyctl*")}
    assert set(shipped) == {"vastskyctl", "_vastskyctl", "vastskyctl.fish"}
    shells = {"vastskyctl": "bash", "_vastskyctl": "zsh", "vastskyctl.fish": "fish"}
    for name, script in shipped.items():
        assert f"_VASTSKYCTL_COMPLETE={shells[name]}_complete" in script
