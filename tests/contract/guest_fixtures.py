"""Ships contract suites to a guest of the lab, and runs them there."""

import io
import shutil
import tarfile
import tempfile
from collections.abc import Iterable
from dataclasses import replace
from functools import cache
from importlib.metadata import distribution
from pathlib import Path

from tools.lab.bytecode import compile_tree
from tools.lab.guest import Guest, Result

ROOT = Path(__file__).parents[2]
SHIPPED = (
    "vastskyd",
    "tests/__init__.py",
    "tests/free_port.py",
    "tests/idle_time_loop.py",
    "tests/requirements.py",
    "tests/rewriting.py",
    "tests/stages.py",
    "tests/waiting.py",
    "tests/contract",
    "tests/transports",
    "pyproject.toml",
    "rules.d",
    "units",
    "packaging",
)
# All pure Python: this host's copies serve the guest's newer Python as well.
RUNNER = ("pytest", "pytest-asyncio", "pluggy", "iniconfig", "packaging")
TIMEOUT_S = 1800
# A test takes seconds, and up to a minute where the machine is busy. One that hangs says where, and
# ends the run.
ONE_TEST_S = 600
HUNG = "\nThe run was ended: its time was up."


@cache
def shipment() -> bytes:
    """Returns an archive of the sources and the test runner, with bytecode for the guests."""
    content = io.BytesIO()
    with tempfile.TemporaryDirectory() as folder:
        tree = Path(folder)
        files = {
            path.relative_to(ROOT): path
            for name in SHIPPED
            for path in (ROOT / name, *(ROOT / name).rglob("*"))
        }
        for runner in map(distribution, RUNNER):
            files |= {Path("site", file): Path(file.locate()) for file in runner.files or ()}
        for name, path in files.items():
            if path.is_file() and not {"__pycache__", ".."} & set(name.parts):
                (tree / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(path, tree / name)
        compile_tree(tree, "/root/contract")
        with tarfile.open(fileobj=content, mode="w:gz") as archive:
            archive.add(tree, ".")
    return content.getvalue()


def check(results: Iterable[Result]) -> None:
    failed = []
    for result in results:
        last = result.stdout.strip().rpartition("\n")[2]
        if result.exit != 0 or " passed" not in last or "skipped" in last:
            failed.append(result.stdout + result.stderr)
        else:
            print(result.stdout)
    if failed:
        raise AssertionError("\n".join(failed))


def run_suites(guest: Guest, content: bytes, suites: tuple[str, ...]) -> Result:
    guest.put("/root/contract.tar", content)
    guest.run(
        "mkdir /root/contract && cd /root/contract && tar xf ../contract.tar"
        # As postinst does it: rules that name a user are read when there is one.
        " && systemd-sysusers packaging/sysusers.d/vastskyd.conf"
        " && systemd-tmpfiles --create packaging/tmpfiles.d/vastskyd.conf"
        " && cp rules.d/*.rules /etc/udev/rules.d/ && udevadm control --reload"
        " && cp units/vastsky-address@.service /etc/systemd/system/ && systemctl daemon-reload",
        timeout_s=60,
    )
    done = guest.run(
        "cd /root/contract && PYTHONPATH=site VASTSKY_CONTRACT_WORLD=lab"
        " python3 -m pytest -p no:cacheprovider -v --tb=short --durations=8"
        f" -o faulthandler_timeout={ONE_TEST_S} -o faulthandler_exit_on_timeout=true"
        f" --override-ini=addopts= {' '.join(f'tests/{name}' for name in suites)} >output 2>&1",
        timeout_s=TIMEOUT_S,
        check=False,
    )
    # Read by itself, so that it is there if the time was up, too.
    said = guest.run("tail -n 150 /root/contract/output").stdout
    return replace(done, stdout=said + HUNG if done.timed_out else said)
