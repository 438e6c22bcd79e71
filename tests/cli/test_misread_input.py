"""Input that a person may mean differently is accepted, refused with an example, or warned of."""

import json

import click
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import FakeCluster
from tools.releases.samples.interfaces import all_commands
from vastskyd.cli.main import main
from vastskyd.cli.options import Option
from vastskyd.model.api import requests


@pytest.mark.parametrize(
    ("command", "warning"),
    [
        ("volume set data --label env=prod,tier=db", "--label takes one label"),
        ("volume list --label env=prod,tier=db", "--label takes one label"),
        ("volume set data --label env=prod --label tier=db", ""),
        ("volume list --head h1 --head=h2", "--head is given 2 times"),
        ("node maintain store1 --duration 2", "--duration 2 means 2 seconds"),
        ("node maintain store1 --duration 7200", ""),
        ("events --since Yesterday", ""),
        ("volume grow data +4096", ""),
    ],
)
def test_released_meaning_is_kept_with_a_warning(run: Run, command: str, warning: str) -> None:
    done = run(*command.split())
    assert done.exit_code == 0, done.output
    assert done.stderr.count("warning") == bool(warning)
    assert warning in done.stderr


@pytest.mark.usefixtures("attended")
@pytest.mark.parametrize(
    ("label", "warning"),
    [
        ("namespace==shop", "begins with ="),
        ('namespace="shop"', "includes the quotes"),
        ("claim=da*", "not a pattern"),
        ("claim=data?", "not a pattern"),
        ("claim=data[12]", "not a pattern"),
        ("claim=data|mail", "not a pattern"),
        ("claim=~da.+", "not a pattern"),
        ("claim", ""),
        ("digest=c2hvcA==", ""),
        ("url=https://example.org/~ann?page=2", ""),
    ],
)
def test_another_programs_selector_gets_a_warning(run: Run, label: str, warning: str) -> None:
    done = run("volume", "list", "--label", label)
    assert (done.exit_code, done.stderr.count("warning")) == (0, bool(warning)), done.output
    assert warning in done.stderr


@pytest.mark.usefixtures("attended")
@pytest.mark.parametrize(("label", "warnings"), [("path=~/x", 0), ("note=why?", 0), ("a==b", 1)])
def test_a_label_that_is_set_is_not_taken_for_a_pattern(
    run: Run, label: str, warnings: int
) -> None:
    done = run("volume", "create", "x", "16M", "--label", label)
    assert (done.exit_code, done.stderr.count("warning")) == (0, warnings), done.output


def test_only_the_options_that_set_labels_do_not_select() -> None:
    commands: dict[str, click.Command] = all_commands(main, "vastskyctl")
    setting = {
        f"{name} {each.opts[0]}"
        for name, command in commands.items()
        for each in command.params
        if isinstance(each, Option) and each.metavar == "LABEL" and not each.selects
    }
    names = ("share create", "volume clone", "volume create", "volume set")
    assert setting == {f"vastskyctl {name} --label" for name in names}


@pytest.mark.parametrize("label", ["env!=prod", "!env", "env in (prod)", "env:prod", "e*=prod"])
def test_other_selectors_are_not_labels(run: Run, label: str) -> None:
    done = run("backup", "list", "--label", label)
    assert (done.exit_code, "is not a label" in done.stderr) == (2, True), done.output


@pytest.mark.parametrize("options", ["--dry-run --label a==b --json", "--json --label a==b"])
def test_a_script_finds_the_warning_about_a_selector_in_json(run: Run, options: str) -> None:
    done = run("policy", "create", "shop", "--protect", *options.split())
    assert (done.exit_code, done.stderr) == (0, "")
    (warning,) = json.loads(done.stdout)["warnings"]
    assert "begins with =" in warning


def test_every_label_option_can_warn() -> None:
    commands: dict[str, click.Command] = all_commands(main, "vastskyctl")
    options = [p for each in commands.values() for p in each.params if "label" in p.opts[0]]
    assert {(type(each), each.metavar, each.multiple) for each in options} == {
        (Option, "LABEL", True)
    }


@pytest.mark.parametrize(
    ("command", "example"),
    [
        ("volume grow data +10", "as in +10G"),
        ("volume grow data +1.5", "as in +1.5G"),
        ("volume set data --snapshot-every monthly", "30d for a month"),
        ("backup schedule data --every 1y", "365d for a year"),
        ("events --since monday", "or today, yesterday"),
    ],
)
def test_refusal_has_a_fitting_example(
    run: Run, cluster: FakeCluster, command: str, example: str
) -> None:
    done = run(*command.split())
    assert (done.exit_code, example in " ".join(done.stderr.split())) == (2, True), done.output
    assert not cluster.wanted


@pytest.mark.parametrize(
    ("typed", "sent"),
    [("2pm", "14:00"), ("12 AM", "00:00"), ("Sun 12:30 p.m.", "Sun 12:30"), ("13pm", "13pm")],
)
def test_twelve_hour_clock(run: Run, cluster: FakeCluster, typed: str, sent: str) -> None:
    run("backup", "schedule", "data", "--every", "7d", "--at", typed, "--time-zone", "UTC")
    wanted = [each for each in cluster.wanted if isinstance(each, requests.SetBackupSchedule)]
    assert {each.at for each in wanted} == {sent}
