"""The options, credentials file, status and completion of vastsky-objects."""

import asyncio
import os
import re
import shlex
import subprocess
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from tests.objects.program.process import PROGRAM
from tests.requirements import require_program
from tests.tiers import long_except
from vastskyd.objects.config import StoreOptions
from vastskyd.objects.errors import ConfigError
from vastskyd.objects.gateway import open_store
from vastskyd.objects.program import supervisor
from vastskyd.objects.program.directory import read_credentials
from vastskyd.objects.program.main import main
from vastskyd.objects.values import Selector

ROOT = Path(__file__).parents[3]
SPREAD = "d --spread-bucket b --spread-allow 127.0.0.1"


@pytest.fixture
def plans(monkeypatch):
    """Receives the plan instead of the supervisor."""
    received = []
    monkeypatch.setattr(supervisor, "run", received.append)
    monkeypatch.setattr("logging.basicConfig", lambda **_: None)
    return received


def invoke(line: str):
    return CliRunner().invoke(main, shlex.split(line), catch_exceptions=False)


def test_defaults_expose_only_s3_on_loopback(plans):
    invoke("d")
    (plan,) = plans
    assert (plan.listen, plan.spread, plan.store.set_listen) == (("127.0.0.1", 9000), None, None)
    assert plan.store == StoreOptions(directory=Path("d").absolute())


def test_default_workers_follow_the_cores_except_with_postgresql(plans, monkeypatch):
    for cores, options in ((2, ""), (64, ""), (64, "--index postgresql://"), (2, "--workers 9")):
        monkeypatch.setattr(os, "process_cpu_count", lambda cores=cores: cores)
        invoke(f"d {options}")
    assert [plan.workers for plan in plans] == [2, 4, 1, 9]


@pytest.mark.parametrize(
    ("option", "version"),
    [
        ("--spread-read-only", Selector()),
        ("--spread-at-time 0", Selector(at_time=0)),
        ("--spread-at-time 1970-01-02T00:00Z", Selector(at_time=86400)),
        ("--spread-at-name v1", Selector(vname=b"v1")),
    ],
)
def test_read_only_options(plans, option, version):
    invoke(f"{SPREAD} {option}")
    assert (plans[0].spread.read_only, plans[0].spread.default_version) == (True, version)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("", "Missing argument 'DIR'"),
        ("d --listen 9000", "expected HOST:PORT"),
        ("d --listen a:65536", "expected HOST:PORT"),
        ("d --workers 0", "--workers"),
        ("d --delete-delay soon", "not a duration"),
        (f"d --tls-cert {__file__}", "--tls-cert requires --tls-key"),
        ("d --set-listen 127.0.0.1:1", "--set-listen requires --set-ca"),
        ("d --spread-bucket b", "--spread-bucket requires --spread-allow"),
        ("d --spread-read-only", "--spread-read-only requires --spread-bucket"),
        ("d --spread-bucket b --spread-allow 192.0.2.1/24", "has host bits set"),
        (f"{SPREAD} --spread-at-time noon", "expected Unix seconds"),
        (f"{SPREAD} --spread-at-time 1 --spread-at-name a", "exclude each other"),
    ],
    ids=range(12),
)
def test_usage_errors(plans, line, message):
    result = invoke(line)
    assert (result.exit_code, plans) == (2, [])
    assert message in result.output


@pytest.mark.parametrize(
    "text", ["", "hunter2hunter2", "[a]\naws_secret_access_key = hunter2hunter2"]
)
def test_invalid_credentials_are_refused_without_quoting_them(tmp_path, text):
    (tmp_path / "credentials").write_text(text)
    with pytest.raises(ConfigError, match="aws_access_key_id") as refused:
        read_credentials(tmp_path)
    assert "hunter2" not in str(refused.value)


@pytest.mark.usefixtures("plans")
def test_status_shows_each_state(tmp_path):
    async def fill():
        async with open_store(StoreOptions(directory=tmp_path)) as store:
            await store.create_bucket("b")
            await store.put("b", b"k", bytes(2**20))

    def rows(tables=""):
        config.write_text(tables)
        output = invoke(f"{tmp_path} --status --config {config}").output
        return [" ".join(line.split()) for line in output.splitlines()]

    config = tmp_path / "config.toml"
    assert "has no readable index" in rows()[0]
    assert list(tmp_path.iterdir()) == [config]
    asyncio.run(fill())
    assert rows() == ["SET WEIGHT RACK FILES USED STATE", "1 10 - 1 1.0 MiB active"]
    draining = "[[set]]\nid = 1\ndraining = true\n[[set]]\nid = 2\ndraining = true\n"
    assert [row.split()[-1] for row in rows(draining)[1:]] == ["draining", "drained"]
    other = rows("[[set]]\nid = 2\nweight = 0\n")[1:]
    assert [row.split()[-1] for row in other] == ["unconfigured", "read-only"]


def test_man_page_has_every_option():
    page = (ROOT / "docs/man/vastsky-objects.1.md").read_text().replace("\\", "")
    options = main.get_params(click.Context(main, help_option_names=["--help"]))
    names = {name for option in options for name in option.opts if name.startswith("--")}
    assert set(re.findall(r"\*\*(--[\w-]+)\*\*", page)) == names


COMPLETE = {
    "bash": "source {folder}/vastsky-objects; COMP_WORDS=(vastsky-objects --work) COMP_CWORD=1;"
    " _vastsky_objects_completion vastsky-objects; echo $COMPREPLY",
    "fish": "source {folder}/vastsky-objects.fish; complete -C 'vastsky-objects --work'",
    "zsh": "compdef() {{}}; _describe() {{ echo ${{(P)3}} }}; words=(vastsky-objects --work)"
    " CURRENT=2; source {folder}/_vastsky-objects; _vastsky_objects_completion",
}


@pytest.mark.parametrize("shell", long_except(COMPLETE, "bash"))
def test_completion(tmp_path, shell):
    program = tmp_path / "vastsky-objects"
    program.write_text(f'#!/bin/sh\nexec {shlex.join(PROGRAM)} "$@"\n')
    program.chmod(0o755)
    script = COMPLETE[shell].format(folder=ROOT / "packaging/completions")
    done = subprocess.run(
        [require_program(shell, shell), "-c", script],
        env=os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "HOME": str(tmp_path)},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.startswith("--workers"), done.stderr
