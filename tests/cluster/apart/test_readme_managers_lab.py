"""After the README's commands on three hosts, any one can fail or be rebooted."""

import re
from concurrent.futures import Future
from functools import partial
from pathlib import Path

import pytest

from tests.cluster.apart.readme_fixtures import (
    FIRST,
    FOLDER,
    HOSTS,
    LIMIT_S,
    ROOT,
    SERVED_FOLDER,
    VOLUME,
    check_whole,
    checksums,
    follow_readme,
    mount,
    write_file,
)
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.lab.guest import Result
from tools.lab.lab import Lab
from vastskyd.model.api import views
from vastskyd.model.cluster.jobs import JobKind

pytestmark = pytest.mark.lab

HEAD = HOSTS[1]
DECIDED_S = 60
BUSY = 4  # vastskyctl's exit code


def test_the_mount_fails_over(lab_template: None, debs: tuple[Path, ...]) -> None:
    with Lab() as lab:
        cluster = follow_readme(lab, debs)
        cluster.healthy(VOLUME)
        files = write_file(cluster[FIRST], "before", SERVED_FOLDER)
        cluster[FIRST].kill()

        def new_heads() -> list[str]:
            mounted = f"mountpoint {SERVED_FOLDER}"
            return [name for name in HOSTS[1:] if not cluster[name].run(mounted, check=False).exit]

        (head,) = eventually("another host has mounted the volume", new_heads, LIMIT_S)
        assert checksums(cluster[head], SERVED_FOLDER) == files
        assert write_file(cluster[head], "after", SERVED_FOLDER) != files


def test_writes_continue_without_the_leader(readme: Cluster) -> None:
    # Two replicas need a manager's decision. Legs go to the emptiest disks, so the leader gets one
    # of the first or the second volume.
    for name in ("first", "second"):
        readme.ctl(f"volume create {name} 32M --copies 2", LIMIT_S)
        if FIRST in readme.stores_of(name):
            break
    assert FIRST in readme.stores_of(name)
    readme.ctl(f"volume attach {name} {HEAD}", LIMIT_S)
    writer = Writer(readme[HEAD], f"/dev/vastsky/{name}", "readme").begin()
    assert not readme.hosts.status().blocking_manager
    writer.goes_on()
    readme[FIRST].kill()
    writer.goes_on(limit_s=DECIDED_S)
    writer.end()
    writer.verify()
    assert readme.hosts.ask(views.ClusterStatus, "status", HEAD, 90).manager != FIRST


def test_provisioning_continues_without_a_host(readme: Cluster) -> None:
    head, lost = readme[FIRST], HOSTS[-1]
    files = write_file(head, "before")
    readme[lost].kill()
    readme.ctl(f"volume create new 16M --thin --attach {FIRST}", LIMIT_S)
    readme.ctl(f"volume grow {VOLUME} +16M", LIMIT_S)
    readme.ctl(f"volume clone {VOLUME} copy --attach {FIRST}", LIMIT_S)
    assert mount(head, "/dev/vastsky/copy", "/mnt") == files
    head.run("umount /mnt && mkfs.ext4 -q /dev/vastsky/new", LIMIT_S)
    readme.healthy("new", "degraded")
    readme.power_on(lost)
    for name in ("new", "copy"):
        readme.healthy(name, limit_s=LIMIT_S)
        assert readme.stores_of(name) == list(HOSTS)
    check_whole(readme, head, files)


def changes_of_managers(cluster: Cluster) -> set[str]:
    jobs = cluster.hosts.look(views.JobList, "ListJobs").jobs
    return {job.id for job in jobs if job.kind is JobKind.MANAGE}


def test_a_rolling_reboot_keeps_three_managers(readme: Cluster) -> None:
    """As in the guide's loop, each command starts while the previous host is still down."""
    guide = (ROOT / "docs/guide/maintenance.md").read_text()
    (maintain,) = re.findall(r"(vastskyctl .*) && ssh \$host systemctl reboot", guide)
    files, changes = write_file(readme[FIRST], "before"), changes_of_managers(readme)
    assert changes
    stopped = readme[HOSTS[-1]].run(f"host={FIRST}; {maintain}", LIMIT_S, check=False)
    assert stopped.exit == BUSY, stopped  # the volume has no standby head
    readme[FIRST].run(f"umount {FOLDER} && vastskyctl volume detach {VOLUME}", LIMIT_S)
    previous = None
    for name in HOSTS:
        command = readme[HOSTS[-1]].begin(f"host={name}; {maintain}", 3 * LIMIT_S)
        if previous:
            eventually(f"{name} waits", partial(is_waiting, readme, command), LIMIT_S)
            readme.power_on(previous)
        assert f"{name} can be switched off" in command.result().stdout
        assert set(readme.hosts.on(name).status().managers) == set(HOSTS)
        if previous == FIRST:  # the other hosts reboot while the volume is attached
            readme.ctl(f"volume attach {VOLUME} {FIRST}", LIMIT_S)
            readme.healthy(VOLUME)
        readme[name].shutdown(LIMIT_S)
        previous = name
    readme.power_on(HOSTS[-1])
    readme.attached(VOLUME)
    assert mount(readme[FIRST]) == files
    check_whole(readme, readme[FIRST], files)
    assert changes_of_managers(readme) == changes


def is_waiting(cluster: Cluster, command: Future[Result]) -> bool:
    assert not command.done(), f"two managers would be off: {command.result()}"
    jobs = cluster.hosts.on(HOSTS[-1]).look(views.JobList, "ListJobs").jobs
    return any(job.kind is JobKind.MAINTAIN and job.state == "running" for job in jobs)


def test_a_damaged_etcd_member_is_rebuilt(readme: Cluster) -> None:
    """Its vote then elects the next leader."""
    database = "/var/lib/vastsky-etcd/member/snap/db"
    readme[HEAD].run(
        "systemctl stop vastsky-etcd"
        f" && dd if=/dev/urandom of={database} bs=8k count=1 conv=notrunc,nocreat"
        " && systemctl start --no-block vastsky-etcd",
        LIMIT_S,
    )
    eventually("it is reported", lambda: readme.hosts.status().managers_down == (HEAD,), LIMIT_S)
    is_active = partial(readme[HEAD].run, "systemctl is-active vastsky-etcd")
    eventually("the member runs", is_active, LIMIT_S)
    readme.await_managers()
    readme.await_no_problems()
    readme[FIRST].kill()
    eventually("another leads", lambda: readme.hosts.on(HEAD).status().manager != FIRST, DECIDED_S)
