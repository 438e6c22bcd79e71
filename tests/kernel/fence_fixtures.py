"""Runs fence agents without systemd: scripts take the place of systemd-run and systemctl."""

import asyncio
from pathlib import Path

import pytest

from tests.requirements import require_program
from vastskyd.kernel import subprocesses
from vastskyd.kernel.fence.agents import FenceAgentUnits
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.ids import NodeId

# As in a unit, the command inherits no descriptor, has its own process group, and its variables
# are expanded. Like systemd-run, it reports success if SIGTERM ends the command.
_SYSTEMD_RUN = r"""#!/bin/bash
printf '%s\n' "$@" >>"$0.arguments"
until [[ $1 == -- ]]; do
    [[ $1 != --setenv=* ]] || export "${1#*=}"
    [[ $1 != --unit=* ]] || unit=${1#*=}
    shift
done
shift
mapfile -d '' words < <(printf '%s\0' "$@" | sed -zE 's/\$(\$)|\$\{[^}]*\}|^\$\w+$/\1/g')
(
    for fd in /proc/$BASHPID/fd/*; do fd=${fd##*/}; ((fd < 3)) || exec {fd}>&-; done
    echo $BASHPID >"${0%/*}/$unit"
    exec setsid "${words[@]}"
) </dev/null &>/dev/null
status=$?
exit $((status == 143 ? 0 : status))
"""
_SYSTEMCTL = '#!/bin/bash\n[[ $1 == stop ]] && kill -KILL -- "-$(<"${0%/*}/$2")"\n'


class Host:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.agents = FenceAgentUnits(directory / "run", NodeId("host1"), directory)

    def script(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.write_text(text if text.startswith("#!") else f"#!/bin/bash\n{text}\n")
        path.chmod(0o755)
        return path

    def stock(self, agent: str, **options: str) -> FenceDevice:
        """Installs one of Debian's agents."""
        if not (link := self.directory / agent).exists():
            link.symlink_to(require_program(agent, "fence-agents"))
        return FenceDevice(agent=agent, options=options)

    def fake(self, script: str, **options: str) -> FenceDevice:
        self.script("fence_fake", script)
        return FenceDevice(agent="fence_fake", options=options)

    def unit_arguments(self) -> list[str]:
        path = self.directory / "systemd-run.arguments"
        return path.read_text().splitlines() if path.exists() else []


@pytest.fixture
def host(tmp_path, monkeypatch):
    host = Host(tmp_path)
    host.script("systemd-run", _SYSTEMD_RUN)
    host.script("systemctl", _SYSTEMCTL)
    monkeypatch.setitem(subprocesses.ENVIRONMENT, "PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setattr("vastskyd.kernel.fence.agents.CHECK_TIMEOUT_S", 60.0)
    return host


async def until(condition) -> None:
    async with asyncio.timeout(30):
        while not condition():  # noqa: ASYNC110  # another process changes it
            await asyncio.sleep(0.01)
