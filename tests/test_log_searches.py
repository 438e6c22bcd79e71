"""A test that asserts the absence of a message passes forever once the message is reworded."""

import ast
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cluster.secret_fixtures import revealing

ROOT = Path(__file__).parents[1]
# The text, the file that searches a log for it, and the module that produces it.
SEARCHES = """\
already owned on the bus | tests/dbus/test_service.py | dbus/server.py
could not be renewed | tests/node/test_first_commands.py | node/certificate_renewal.py
destructive | tests/sim/test_plain_reboots.py | simulator/kernel/volume_target.py
fell behind | tools/cluster/load.py | manager/rules/legs/redundancy.py
have not taken over | tests/cluster/apart/test_readme_clients_lab.py | node/shutdown/departure.py
is given up: | tests/cluster/apart/client_fixtures.py | head/legs/monitor.py
is in use | tests/sim/test_encryption.py | simulator/kernel/devicemapper/pools.py
it was fenced | tests/sim/test_deferred_deletion.py | head/service.py
may wait for vastskyd | tests/cluster/test_units_lab.py | program.py
no export server | tests/sim/test_plain_reboots.py | simulator/kernel/exports.py
: no progress | tests/cluster/apart/client_fixtures.py | head/legs/watch.py
not done within | tests/sim/test_detached_repair.py | simulator/kernel/blocks.py
session ended | tests/cluster/test_units_lab.py | peers/hub.py
stopping anyway | tests/cluster/apart/test_readme_clients_lab.py | node/shutdown/dependent_heads.py
wipe of extent | tests/sim/test_pool_growth.py | storage/wiper.py
"""


@pytest.mark.parametrize("row", SEARCHES.splitlines(), ids=lambda row: row.partition(" |")[0])
def test_the_message_exists(row: str) -> None:
    text, searcher, module = row.split(" | ")
    assert text in (ROOT / searcher).read_text()
    nodes = list(ast.walk(ast.parse((ROOT / "vastskyd" / module).read_text())))
    docstrings = {each.value for each in nodes if isinstance(each, ast.Expr)}
    constants = (each for each in nodes if isinstance(each, ast.Constant))
    assert any(text in str(each.value) for each in constants if each not in docstrings)


def test_the_search_for_secrets_finds_one_and_refuses_an_empty_source() -> None:
    def run(command: str, timeout_s: float, *, stdin: bytes, check: bool) -> object:
        words = ["bash", "-c", command]
        return subprocess.run(
            words, input=stdin, capture_output=True, timeout=timeout_s, check=check
        )

    host, leak = SimpleNamespace(run=run), r"printf 'restic\0\377--key=A+B.C\0'"
    # The shell's command line is empty while it executes grep.
    own = "cat /proc/$$/cmdline /proc/self/cmdline"
    assert revealing(host, [own, leak], "other", "a+b.c") == [leak]
    with pytest.raises(AssertionError, match="prints nothing"):
        revealing(host, ["cat /missing/*"], "other")
