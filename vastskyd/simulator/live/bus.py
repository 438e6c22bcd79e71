"""Runs a private dbus-daemon in place of the system bus."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote

from vastskyd.model.errors import FailedError, NotFoundError

_CONFIG = """\
<!DOCTYPE busconfig PUBLIC "-//freedesktop//DTD D-BUS Bus Configuration 1.0//EN"
 "http://www.freedesktop.org/standards/dbus/1.0/busconfig.dtd">
<busconfig>
  <type>system</type>
  <listen>unix:path={socket}</listen>
  <auth>EXTERNAL</auth>
  <policy context="default">
    <allow user="*"/>
    {rights}
    <allow send_type="signal"/>
    <allow send_requested_reply="true" send_type="method_return"/>
    <allow send_requested_reply="true" send_type="error"/>
    <allow receive_type="method_call"/>
    <allow receive_type="method_return"/>
    <allow receive_type="error"/>
    <allow receive_type="signal"/>
    <allow send_destination="org.freedesktop.DBus"/>
  </policy>
  {more}
</busconfig>
"""


@contextmanager
def private_bus(directory: Path, policy: Path | None = None, more: str = "") -> Iterator[str]:
    """Runs a bus during the context and returns its address. The permissions of `directory` decide
    who can connect.

    With a `policy` file it has the system bus's restrictions and that policy, otherwise none.
    `more` is added to its configuration.
    """
    config, log = directory / "bus.conf", directory / "bus.log"
    config.write_text(
        _CONFIG.format(
            socket=quote(str(directory / "bus")).replace("~", "%7e"),
            rights="" if policy else '<allow own="*"/><allow send_destination="*"/>',
            more=f"<include>{policy}</include>{more}" if policy else more,
        )
    )
    with (
        log.open("w") as errors,
        subprocess.Popen(
            _command(config),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            text=True,
            start_new_session=True,  # Ctrl-C must not reach it
        ) as process,
    ):
        assert process.stdout is not None
        try:
            address = process.stdout.readline().strip()
            if not address:
                raise FailedError(
                    f"dbus-daemon did not start: {log.read_text().strip()}",
                    hint="if the socket's name is too long, set TMPDIR to a shorter path",
                )
            yield address.split(",")[0]
        finally:
            process.terminate()


def _command(config: Path) -> list[str]:
    daemon = shutil.which("dbus-daemon")
    if daemon is None:
        raise NotFoundError("dbus-daemon is missing", hint="install the package dbus-daemon")
    command = [daemon, f"--config-file={config}", "--nofork", "--nopidfile", "--nosyslog"]
    if setpriv := shutil.which("setpriv"):  # stops the bus even if this process is killed
        command = [setpriv, "--pdeathsig", "TERM", *command]
    return [*command, "--print-address=1"]
