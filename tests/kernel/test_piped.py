"""Tests commands outside the sandbox, with a script in place of systemd-run."""

import shlex
import subprocess
from pathlib import Path

import pytest

from vastskyd.kernel import subprocesses
from vastskyd.model.errors import DeviceError

ROOT = Path(__file__).resolve().parents[2]
# As in a unit, the command inherits no stream, and its variables are expanded.
SYSTEMD_RUN = r"""#!/bin/bash
echo "$@" >"$0.arguments"
until [[ $1 == -- ]]; do [[ $1 != --setenv=* ]] || export "${1#*=}"; shift; done
shift
mapfile -d '' words < <(printf '%s\0' "$@" | sed -zE 's/\$(\$)|\$\{[^}]*\}|^\$\w+$/\1/g')
env $MEANWHILE "${words[@]}" </dev/null &>/dev/null
exit
"""


@pytest.fixture(params=["dash", "bash"])
def programs(request, tmp_path, monkeypatch):
    (tmp_path / "sh").symlink_to(f"/bin/{request.param}")
    (tmp_path / "systemd-run").write_text(SYSTEMD_RUN)
    (tmp_path / "systemd-run").chmod(0o755)
    monkeypatch.setitem(subprocesses.ENVIRONMENT, "PATH", f"{tmp_path}:/usr/bin:/bin")
    return tmp_path


async def test_streams_arguments_and_status_pass(programs):
    words, text = ("$HOME", "${HOME} $$", "*", "", "a\nb"), "secret" * 50_000
    command = subprocesses.piped("sh", "-c", 'cat; printf "%s|" "$@" >&2; exit 7', "sh", *words)
    done = await subprocesses.run(command, 60, ok=[7], text=text)
    assert done.output == text
    assert done.errors == "|".join((*words, ""))
    assert "secret" not in (programs / "systemd-run.arguments").read_text()


async def test_input_that_was_closed_before_the_start_ends(programs):
    assert (await subprocesses.run(subprocesses.piped("cat"), 60, text="key")).output == "key"


async def test_an_error_names_only_the_command(programs):
    command = ("missing", "$x")
    with pytest.raises(DeviceError, match=r"status 127: .*not found") as raised:
        await subprocesses.run(subprocesses.piped(*command), 60)
    assert raised.value.message.startswith(f"`{shlex.join(command)}` failed")


@pytest.mark.parametrize("change", ["CALLER=0", "SINCE=1"], ids=["gone", "reused"])
async def test_nothing_runs_without_its_caller(programs, monkeypatch, change):
    monkeypatch.setitem(subprocesses.ENVIRONMENT, "MEANWHILE", change)
    done = await subprocesses.run(subprocesses.piped("touch", f"{programs}/ran"), 60, ok=range(256))
    assert done.status == 208
    assert not (programs / "ran").exists()


async def test_the_caller_is_identified_by_its_start_time(programs):
    command = subprocesses.piped("sh", "-c", "echo $SINCE; cut -d ' ' -f 22 /proc/$CALLER/stat")
    announced, actual = (await subprocesses.run(command, 60)).output.split()
    assert announced == actual


def test_no_descriptor_passes_through_the_bus():
    pattern = r"--(pipe|pty)\b|Standard\w+FileDescriptor|(negotiate_unix_fd|enable_fds)=True"
    search = ("grep", "-rIE", "-e", pattern, "vastskyd", "units", "rules.d", "packaging", "cockpit")
    found = subprocess.run(search, cwd=ROOT, capture_output=True, text=True, check=False)
    assert found.returncode == 1, found.stdout
