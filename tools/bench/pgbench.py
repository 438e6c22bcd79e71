"""Runs pgbench against one PostgreSQL server for each device of a head."""

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tools.bench.jobs import Job, Speed
from tools.lab.guest import Guest
from tools.lab.lab import Lab

WHAT = "pgbench: simple-update, 4 clients"
_FIRST_PORT = 6000
_SEED = "/var/tmp/pgbench"
_OPTIONS = "-c shared_buffers=24MB -c autovacuum=off -c max_wal_size=96MB -c listen_addresses="
_FUNCTIONS = f"""\
set -e
cd /
pg() {{ runuser -u postgres -- env PATH="$(echo /usr/lib/postgresql/*/bin):$PATH" "$@"; }}
start() {{ pg pg_ctl -t 300 -D $1 -l $1.log -o "-p $2 {_OPTIONS}" start </dev/null >/dev/null; }}
"""
_INITIALIZE = f"""\
systemctl stop postgresql 'postgresql@*'
pg initdb --no-sync --wal-segsize=1 {_SEED}
start {_SEED} {_FIRST_PORT}
pg pgbench -iq -p {_FIRST_PORT} postgres
pg pg_ctl -t 300 -D {_SEED} stop
"""
_START = f"""\
mkfs.ext4 -qF -b 4096 -E lazy_itable_init=0,lazy_journal_init=0 {{device}}
mount -m {{device}} /run/pg{{port}}
chown postgres /run/pg{{port}}
cp -a {_SEED} /run/pg{{port}}/data
sync
start /run/pg{{port}}/data {{port}}
"""
_STOP = "pg pg_ctl -D /run/pg{port}/data -m immediate stop; umount /run/pg{port}"


def new_lab() -> Lab:
    return Lab(memory_mib=512, packages=("postgresql",))


@contextmanager
def servers(head: Guest, devices: Sequence[str], seconds: int) -> Iterator[dict[str, Job]]:
    """Overwrites each device with a copy of the same database, and yields the job."""
    ports = {device: port for port, device in enumerate(devices, _FIRST_PORT)}

    def job(guest: Guest, device: str) -> Speed:
        command = f"pg pgbench -n -N -M prepared -c 4 -T {seconds} -p {ports[device]} postgres"
        return parse(guest.run(_FUNCTIONS + command, 120).stdout)

    head.run(_FUNCTIONS + _INITIALIZE, 600)
    for device, port in ports.items():
        head.run(_FUNCTIONS + _START.format(device=device, port=port), 600)
        job(head, device)  # fills the server's buffers
    yield {WHAT: job}
    for port in ports.values():
        head.run(_FUNCTIONS + _STOP.format(port=port), 300)


def parse(output: str) -> Speed:
    (count,) = re.findall(r"^number of transactions actually processed: (\d+)", output, re.M)
    (rate,) = re.findall(r"^tps = ([\d.]+)", output, re.M)
    return Speed(float(rate), int(count))
