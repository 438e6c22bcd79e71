"""The parts of the lab and the demo that need no guests."""

import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from tools.demo.narrator import Narrator
from tools.demo.scenario import Options, Scenario
from tools.lab import preflight
from tools.lab.guest import Result
from tools.lab.host import LabError
from tools.lab.progress import Usage, charged_s, poll
from tools.lab.stock.template import INSTALL

IDLE = Usage(0, 0)


@pytest.mark.parametrize(
    ("usage", "charged"),
    [(IDLE, 8), (Usage(8, 0), 2), (Usage(0, 8), 0), (Usage(4, 4), 1), (Usage(0, 9), 0)],
)
def test_limits_count_idle_time_fully_and_starvation_not_at_all(usage, charged):
    assert charged_s(8, {"a": IDLE, "b": IDLE}, {"a": IDLE, "b": usage}) == charged


def test_limits_count_elapsed_time_without_scheduler_statistics():
    assert charged_s(8, {}, {}) == 8


def test_all_missing_prerequisites_are_named_with_an_alternative(monkeypatch, tmp_path):
    monkeypatch.setattr(preflight, "TUN", tmp_path / "tun")
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    with pytest.raises(LabError, match=r"(?s)modprobe tun.*root.*\./run try"):
        preflight.check_machine()


def test_lack_of_disk_space_is_reported(monkeypatch, tmp_path):
    monkeypatch.setattr("os.geteuid", lambda: 0)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=2 << 30))
    for variable in ("VASTSKY_LAB_CACHE", "VASTSKY_LAB_DIR"):
        monkeypatch.setenv(variable, str(tmp_path))
    with pytest.raises(LabError, match=r"3 GiB free in .*VASTSKY_LAB_CACHE.* not 2\.0 GiB"):
        preflight.check_machine()


def test_demo_output_fits_in_100_columns(capsys):
    text = "word " * 50 + "x" * 300
    Narrator().lines(text)
    printed = capsys.readouterr().out
    assert max(map(len, printed.splitlines())) <= 100
    assert "".join(printed.split()) == "".join(text.split())


def test_demo_keeps_saying_what_it_waits_for(capsys):
    narrator = Narrator()
    with narrator.reporting(0.01):
        for what in ("etcd", "the rebuild"):
            narrator.awaited = what
            assert poll(lambda: f"waiting for {narrator.awaited}" in capsys.readouterr().out, 30)


def test_failed_demo_prints_the_status_of_a_host_that_answers(capsys, tmp_path):
    def hang(*_, **__):
        raise LabError("no answer")

    guests = {
        name: SimpleNamespace(name=name, is_running=bool(run), run=run)
        for name, run in (("a", None), ("b", hang), ("c", lambda *_, **__: Result(1, "Health", "")))
    }
    lab = SimpleNamespace(guests=guests, save_evidence=lambda _: True)
    Scenario(lab, Options([])).explain_failure(tmp_path)
    assert "c# vastskyctl status\n    Health\n" in capsys.readouterr().out


def test_the_stock_profile_installs_as_the_readme_does():
    assert f"`{INSTALL}`" in (Path(__file__).parents[2] / "README.md").read_text()
