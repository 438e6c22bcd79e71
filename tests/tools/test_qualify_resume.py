"""A release run can be stopped, resumed and carried to another clone. Its jobs here are scripts."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.requirements import require_program
from tests.waiting import block_until, has_exited
from tools.qualify import __main__ as program
from tools.qualify import scheduler
from tools.qualify.results import Results, ResultsError
from tools.qualify.scheduler import Job

ROOT = Path(__file__).resolve().parents[2]
# Each job notes its name, and then runs the script that a test has stored for it.
SCRIPT = "echo $0 >>../ran; if [ -e ../$0.sh ]; then . ../$0.sh; fi"
JOBS = [Job(name, ["sh", "-c", SCRIPT, name], 1000) for name in "abc"]
PROGRAM = f"""
import sys
from tools.qualify import __main__ as program
from tools.qualify.scheduler import Job
program.plan_jobs = lambda seed, with_coverage: ({JOBS}, [])
sys.exit(program.main(sys.argv[1:]))
"""


def git(*arguments: str) -> str:
    identity = ["-c", "user.name=a", "-c", "user.email=a@example.org"]
    return subprocess.check_output(["git", *identity, *arguments], text=True).strip()


def commit(text: str) -> str:
    Path("product").write_text(text)
    git("add", "product", ".gitignore")
    git("commit", "-qm", text)
    return git("rev-parse", "HEAD")[:8]


class Release:
    def __init__(self, top: Path, capsys) -> None:
        self._top, self._capsys = top, capsys
        self.jobs, self.postponed = list(JOBS), []
        self.first = commit("first")
        self.output = ""

    def script(self, job: str, text: str) -> None:
        (self._top / f"{job}.sh").write_text(text)

    def run(self, arguments: str = "") -> tuple[int, str]:
        """Returns the exit status, and the jobs that ran."""
        (self._top / "ran").write_text("")
        status = program.main(arguments.split())
        self.output = self._capsys.readouterr().out
        return status, "".join((self._top / "ran").read_text().split())

    def row(self, job: str) -> str:
        lines = self.output.partition("=== summary")[2].splitlines()
        (line,) = (each for each in lines if each.startswith(f"{job} "))
        return line


@pytest.fixture
def release(tmp_path, monkeypatch, capsys):
    require_program("git", "git")
    for name in ("CI", "VASTSKY_FAIL_ON_SKIP", "PYTEST_XDIST_AUTO_NUM_WORKERS"):
        monkeypatch.setenv(name, "1")  # restores what the program sets
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", "/dev/null")
    monkeypatch.setattr(scheduler, "POLL_S", 0.005)
    git("init", "-q", "-b", "main", str(tmp_path / "tree"))
    monkeypatch.chdir(tmp_path / "tree")
    Path(".gitignore").write_text("/build/\n")
    made = Release(tmp_path, capsys)
    monkeypatch.setattr(program, "plan_jobs", lambda *_, **__: (made.jobs, made.postponed))
    return made


def test_passed_jobs_are_recorded_with_commit_and_seed(release):
    assert release.run("--seed 7") == (0, "abc")
    assert "seed 7: all 3 jobs passed on HEAD" in release.output
    attempts = Results(program.RESULTS, 7).attempts
    assert {(each.commit, each.seed) for each in attempts} == {(git("rev-parse", "HEAD"), 7)}
    assert release.run("--resume") == (0, "")


def test_resumed_run_names_each_commit_and_keeps_the_failure(release):
    release.script("b", "echo the reason; exit 1")
    assert release.run("--seed 7") == (1, "abc")
    assert "FAILED; of 3 jobs, 2 passed, 1 failed, 0 to run" in release.output
    release.script("b", "")
    fix = commit("fix")
    assert release.run("--resume") == (0, "b")
    assert [release.row(job).split()[1] for job in "abc"] == [release.first, fix, release.first]
    assert "seed 7: all 3 jobs passed, 2 of them before HEAD" in release.output
    assert f"2 jobs passed on {release.first} (1 commit before HEAD)" in release.output
    log = release.output.partition(f"failure on {release.first}: ")[2].split()[0]
    assert Path(log).read_text() == "the reason\n"


def test_pieces_run_in_different_clones(release, tmp_path, monkeypatch):
    assert release.run("--seed 7 --minutes 0 --results results") == (3, "a")
    assert "INCOMPLETE; of 3 jobs, 1 passed, 0 failed, 2 to run" in release.output
    assert "--resume --seed 7 --results results" in release.output
    git("clone", "-q", ".", "../clone")
    shutil.move("results", tmp_path / "carried")
    monkeypatch.chdir(tmp_path / "clone")
    assert release.run("--resume --results ../carried") == (0, "bc")
    assert "all 3 jobs passed on HEAD" in release.output


def test_the_path_of_python_is_no_part_of_a_job(release, monkeypatch):
    release.jobs = [Job("a", [sys.executable, "-c", ""], 1)]
    release.run()
    monkeypatch.setattr(sys, "executable", "/another/clone/python")
    release.jobs = [Job("a", [sys.executable, "-c", ""], 1)]
    assert release.run("--resume")[0] == 0


def test_jobs_to_repeat_stay_due_until_they_have_run(release):
    release.run("--seed 7")
    fix = commit("late fix")
    assert release.run("--only a c --minutes 0") == (3, "a")
    assert "repetition was requested" in release.row("c")
    assert release.run("--resume") == (0, "c")
    assert [release.row(job).split()[1] for job in "abc"] == [fix, release.first, fix]


def test_failed_repetition_replaces_a_pass(release):
    release.run()
    release.script("a", "exit 1")
    assert release.run("--only a") == (1, "a")
    assert "FAILED; of 3 jobs, 2 passed" in release.output


def test_single_jobs_do_not_pass_the_run(release):
    assert release.run("--only b") == (0, "b")
    assert "INCOMPLETE" in release.output
    assert release.run("--resume --only a b") == (0, "a")


def test_postponed_job_is_not_required_but_its_failure_is_shown(release):
    release.postponed = ["c"]
    assert release.run() == (0, "ab")
    release.script("c", "exit 1")
    assert release.run("--only c") == (1, "c")
    assert "FAILED, but is not a job of this run" in release.row("c")


def test_job_with_other_tests_is_due_again(release):
    release.run()
    release.jobs[1] = Job("b", [*JOBS[1].command, "--only=new-mutant"], 1)
    assert release.run("--resume --list") == (0, "")
    assert "jobs: b\n" in release.output
    assert "selects other tests" in release.row("b")
    assert release.run("--resume") == (0, "b")


def test_results_of_a_commit_outside_the_history_do_not_count(release):
    release.run("--only a")
    commit("abandoned")
    release.run("--resume")
    git("reset", "-q", "--hard", "HEAD^")
    assert release.run("--resume") == (0, "bc")


@pytest.mark.parametrize("file", ["product", "untracked"])
def test_dirty_tree_is_not_recorded_as_its_commit(release, file):
    Path(file).write_text("edited")
    with pytest.raises(SystemExit, match=rf"(?s)uncommitted changes.*{file}"):
        release.run("--results .")
    assert release.run("--only a b") == (0, "ab")
    assert "no commit" in release.row("a")
    git("stash", "-qu")
    assert release.run("--resume") == (0, "abc")


@pytest.mark.parametrize(
    "edit",
    [
        "echo >product",
        "touch untracked",
        "touch -d tomorrow product",
        "git -c user.name=a -c user.email=a@example.org commit -qm later --allow-empty",
    ],
    ids=["edited", "added", "edited-and-restored", "committed"],
)
def test_change_of_the_tree_stops_the_run(release, edit):
    release.script("b", edit)
    assert release.run() == (3, "ab")
    assert release.first in release.row("a")
    assert "modified work tree" in release.row("b")


def test_without_git_history_nothing_counts(release):
    shutil.rmtree(".git")
    with pytest.raises(SystemExit, match="use a clone"):
        release.run()
    assert release.run("--only *") == (0, "abc")
    assert "INCOMPLETE" in release.output


def test_results_are_neither_discarded_nor_mixed_with_another_seed(release):
    release.run("--seed 7 --minutes 0")
    with pytest.raises(SystemExit, match="continue with --resume"):
        release.run("--seed 7")
    assert release.run("--seed 8 --resume") == (0, "abc")
    with pytest.raises(SystemExit, match=r"seeds \[7, 8\]; choose one with --seed"):
        release.run("--resume")
    assert release.run("--seed 7 --resume") == (0, "bc")
    shutil.move("build/release/seed-8", "build/release/seed-9")
    with pytest.raises(ResultsError, match="has results of seed 8"):
        release.run("--seed 9 --resume")


@pytest.mark.parametrize("text", ["", '[{"job": "a"}]'])
def test_damaged_results_are_reported(release, text):
    release.run("--seed 7 --only a")
    Path("build/release/seed-7/results.json").write_text(text)
    with pytest.raises(ResultsError, match="is damaged"):
        release.run("--resume")


def test_interrupted_write_keeps_the_earlier_results(release, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    release.run("--minutes 0")
    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", interrupt)
        assert release.run("--resume --only b") == (130, "b")
    assert release.run("--resume") == (0, "bc")


def test_killed_run_stops_its_job_and_is_resumed(release, tmp_path):
    """The job takes its time to clean up, during which no other run may start."""
    waiting = "for i in $(seq 1200); do [ -e ../done ] && exit; sleep 0.05; done"
    release.script(
        "b", f"trap 'touch ../interrupted' INT; echo $$ >../new; mv ../new ../pid; {waiting}"
    )
    command = [sys.executable, "-c", PROGRAM, "--seed", "7"]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(ROOT)}) as killed:
        block_until((tmp_path / "pid").exists)
        killed.send_signal(signal.SIGKILL)
    block_until((tmp_path / "interrupted").exists)
    with pytest.raises(ResultsError, match="a job of a killed run"):
        release.run("--resume")
    (tmp_path / "done").touch()
    block_until(lambda: has_exited(int((tmp_path / "pid").read_text())))
    release.script("b", "")
    assert release.run("--resume") == (0, "bc")
    assert "seed 7: all 3 jobs passed on HEAD" in release.output
