"""The acceptance test in docs/guide/planning.md works, with smaller sizes and shorter times."""

import re
import subprocess
from functools import partial
from pathlib import Path

import pytest

from tests.requirements import require_program
from tests.services.namespace import namespace
from tests.waiting import block_until
from vastskyd.model.units import MIB
from vastskyd.simulator.live.session import open_session

pytestmark = pytest.mark.long

PAGE = (Path(__file__).parents[2] / "docs/guide/planning.md").read_text()
SERVER, CLIENT, *STEPS = re.findall(r"```(.*?)```", PAGE.split("## Measuring your")[1], re.S)


def test_the_network_is_measured() -> None:
    require_program("iperf3", "iperf3")
    with namespace() as host:
        host.sh(f"ip address add 192.0.2.11 dev lo{SERVER}")
        block_until(lambda: host.sh("ss -Hltn sport 5201"))
        assert host.sh(CLIENT.replace("--time 20", "--time 1")).count("receiver") == 2


def test_volumes_are_measured_and_a_lost_write_is_found(tmp_path: Path) -> None:
    require_program("fio", "fio")
    script = re.sub(r"\d+G", "8M", "".join(STEPS)).replace("runtime=30", "runtime=100ms")
    script = script.replace("/dev/vastsky", str(tmp_path))
    for name in ("test-1", "test-2"):
        (tmp_path / name).write_bytes(bytes(8 * MIB))
    run = partial(subprocess.run, cwd=tmp_path, capture_output=True, text=True, timeout=300)
    with open_session(speed=2) as session:
        protect = "vastskyctl policy create all --protect"
        done = run(["sh", "-ec", protect + script], env=session.environment)
    assert done.returncode == 0, done.stderr
    assert done.stdout.count("Run status group") == 12
    with (tmp_path / "test-2").open("r+b") as file:
        file.seek(8 * MIB - 4096)
        file.write(bytes(4096))
    (verify,) = re.findall(r"fio .*crc32c$", script, re.M)
    assert "verify failed" in run(verify.split()).stderr
