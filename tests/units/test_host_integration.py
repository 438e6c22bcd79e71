"""The files for needrestart, ufw and firewalld match the units and ports."""

import configparser
import re
import subprocess

from tests.requirements import require_program
from tests.units.unit_fixtures import UNITS
from vastskyd.config.settings import Config
from vastskyd.manager.features.objects import creation
from vastskyd.model.cluster import network
from vastskyd.store.etcd import members

PACKAGING = UNITS.parent / "packaging"
# As needrestart reads and applies it.
RESTARTED = """
use strict; my %nrconf; my $file = shift;
eval do { local (@ARGV, $/) = $file; <> }; die $@ if $@;
my %rules = %{$nrconf{override_rc}};
for my $unit (@ARGV) { print "$unit " unless grep { $unit =~ /$_/ && !$rules{$_} } keys %rules }
"""


def test_needrestart_spares_the_daemon_and_the_data_path() -> None:
    units = [path.name.replace("@", "@a") for path in UNITS.glob("*.service")]
    perl = (require_program("perl", "perl-base"), "-e", RESTARTED)
    found = subprocess.check_output([*perl, PACKAGING / "needrestart/vastsky.conf", *units])
    assert set(found.split()) == {b"vastsky-notify.service"}


def test_both_firewalls_open_the_ports_in_use() -> None:
    ufw, opened = configparser.ConfigParser(), {}
    ufw.read(PACKAGING / "ufw/vastsky")
    for path in PACKAGING.glob("firewalld/*.xml"):
        ranges = re.findall(r'protocol="tcp" port="(.+)"', path.read_text())
        assert ufw[path.stem]["ports"] == ",".join(ranges).replace("-", ":") + "/tcp"
        ends = (each.split("-") for each in ranges)
        opened[path.stem] = {n for each in ends for n in range(int(each[0]), int(each[-1]) + 1)}
    assert network.SERVED_PORT in opened["vastsky-clients"]
    assert opened["vastsky"] == {
        *(Config().port, network.ISCSI_PORT, network.NVME_PORT, members.PORT, *network.USE_PORTS),
        *range(network.EXPORT_PORT_FIRST, network.EXPORT_PORT_FIRST + 1000),
        *range(creation._PORT_FIRST, creation._PORT_FIRST + 4000),
    }


def test_no_unit_of_a_served_volume_starts_with_a_shell() -> None:
    """Fedora's SELinux policy runs env(1) as unconfined_service_t, but not a shell."""
    served = [path for path in UNITS.glob("*@.service") if "/served/" in path.read_text()]
    for path in (*served, UNITS / "vastsky-leases.service"):
        assert not re.search(r"^Exec\w+=\S*\b(ba)?sh ", path.read_text(), re.M), path.name


def test_no_server_starts_through_env() -> None:
    """Rust's env(1) may fork, so that systemd ignores the server's readiness and signals env."""
    for path in UNITS.glob("*.service"):
        if "\nType=oneshot\n" not in (text := path.read_text()):
            assert not re.search(r"^ExecStart=\S*\benv ", text, re.M), path.name
