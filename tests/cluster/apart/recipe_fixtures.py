"""Three hosts with Debian's applications, on which the recipes of the guide run as printed."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from textwrap import dedent

from tests.cluster.apart.readme_fixtures import HOSTS, ROOT
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MIB, Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.host import LabError
from tools.lab.lab import Lab

FIRST, SECOND, CLIENT = HOSTS
BOTH = (FIRST, SECOND)
LIMIT_S = 300
PACKAGES = (
    "postgresql", "docker.io", "docker-cli", "docker-compose", "libvirt-daemon",
    "libvirt-daemon-driver-qemu", "libvirt-clients", "qemu-system-x86",
)  # fmt: skip
SERVER_PACKAGES = ("mariadb-server", "nginx", "php-fpm")
"""These have an image of their own, because an emulated guest starts all of its daemons."""
_SERVER_DAEMONS = {"mariadb": "mariadb.service", "web": "nginx.service php8.4-fpm.service"}
_DAEMONS = {
    "postgresql": "postgresql.service",
    "docker": "docker.socket docker.service containerd.service",
    "libvirt": "libvirtd.service",
}
_IN_THE_LAB = {"192.0.2.": "10.77.0.", "100G": "256M", "apt install": "dpkg-query -W"}


@contextmanager
def hosts_for(
    application: str,
    debs: tuple[Path, ...],
    *,
    generous: bool,
    kernel: str = "",
    disk_mib: int = 320,
) -> Iterator[Cluster]:
    """Yields a cluster that is queried on CLIENT. `kernel` is that of the other two hosts."""
    kernels = dict.fromkeys(BOTH, kernel) if kernel else {}
    is_server = application in _SERVER_DAEMONS
    packages, daemons = (SERVER_PACKAGES, _SERVER_DAEMONS) if is_server else (PACKAGES, _DAEMONS)
    with Lab(memory_mib=768, packages=packages, kernels=kernels) as lab:
        hosts = Hosts(lab, heads=HOSTS, stores=())

        def prepare(guest: Guest) -> None:
            hosts.prepare(guest, generous=generous)
            used = application if guest.name in BOTH else ""
            unused = " ".join(units for name, units in daemons.items() if name != used)
            guest.run(f"systemctl stop {unused}; systemctl mask {unused}", LIMIT_S)

        lab.up({name: [Disk("d1", disk_mib * MIB)] for name in HOSTS}, debs, prepare)
        unite(hosts, "d1")
        yield Cluster(lab, hosts.on(CLIENT))


@contextmanager
def journals(cluster: Cluster, *units: str) -> Iterator[None]:
    """Prints the units' logs afterwards, which pytest shows if the test has failed."""
    yield
    options = " ".join(f"-u '{each}'" for each in (*units, "vastskyd", "vastsky-*@*"))
    for name in (each for each in BOTH if cluster[each].is_running):
        with suppress(LabError):
            print(cluster[name].run(f"journalctl -n 80 {options}").stdout)


class Recipe:
    """A section of the guide. `changes` replaces words that differ in the lab."""

    def __init__(self, page: str, title: str, changes: Mapping[str, str] | None = None) -> None:
        text = (ROOT / "docs/guide" / page).read_text().split(f"\n## {title}\n")[1]
        for shown, real in {**_IN_THE_LAB, **(changes or {})}.items():
            text = text.replace(shown, real)
        self._steps = re.split(r"^\d+\. ", text.partition("\n## ")[0], flags=re.M)

    def blocks(self, step: int) -> list[str]:
        """Step 0 is the text before the numbered steps."""
        found = re.findall(r"```\n(.*?) *```", self._steps[step], re.S)
        assert found, f"step {step} has no commands"
        return list(map(dedent, found))

    def follow(self, cluster: Cluster, *steps: int) -> None:
        for block in (each for step in steps for each in self.blocks(step)):
            if file := re.match(r"# (/\S+)\n", block):
                for name in BOTH if file[1].startswith("/etc/") else (FIRST,):
                    cluster[name].put(file[1], block.encode())
                continue
            for prompt, command in (line.split("# ", 1) for line in block.splitlines()):
                for name in BOTH if prompt == "both" else (prompt,):
                    print(f"{name}# {command}")
                    print(cluster[name].run(command, LIMIT_S).stdout, end="")


def serving_head(cluster: Cluster, volume: str, besides: str = "") -> Guest:
    def head() -> str:
        view = cluster.volume(volume)
        is_served = view.service is not None and view.service.state == "serving"
        return view.head if is_served and view.head != besides else ""

    return cluster[eventually(f"{volume} is served", head, LIMIT_S / 2)]
