"""The Python program in docs/guide/automation.md works as printed."""

import re
import subprocess
from functools import partial
from pathlib import Path

from tests.requirements import require_program
from vastskyd.simulator.live.session import open_session

PAGE = (Path(__file__).resolve().parents[2] / "docs/guide/automation.md").read_text()


def test_example_prints_what_the_page_shows_and_reports_a_refusal(tmp_path: Path) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    require_program("busctl", "systemd")
    program, pages = re.findall(r"^```python\n(.*?)^```", PAGE, re.M | re.S)
    ((command, output),) = re.findall(r"^```console\n\$ (.*?)\n(.*?)^```", PAGE, re.M | re.S)
    (tmp_path / "create.py").write_text(f"{pages}{program}    assert len([*all_volumes()]) == 1")
    run = partial(subprocess.run, cwd=tmp_path, capture_output=True, text=True, timeout=300)
    with open_session(speed=10) as session:
        first = run(command.split(), env=session.environment | {"PATH": f"{session.directory}/bin"})
        second = run(command.split(), env=session.environment)
        (calls,) = re.findall(r"^```\n(busctl.*?)^gdbus", PAGE, re.M | re.S)
        pasted = run(["sh", "-ec", calls], env=session.environment)
    assert pasted.returncode == 0, pasted.stderr
    assert (first.stderr, first.stdout, first.returncode) == ("", output, 0)
    assert second.stderr.startswith("org.vastsky.Vastsky1.Error.Exists: ")
    assert second.returncode == 1
