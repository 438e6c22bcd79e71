"""What the maintainer scripts do to a host, which is a directory here: above all, what keeps the
package from being removed while its host serves the cluster. See also test_installed_lab.py."""

import os
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.requirements import require_program
from vastskyd.model.ids import ExtentId
from vastskyd.transports.iscsi.names import target_name
from vastskyd.transports.nvme.names import subsystem_name

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"
SCRIPT = PACKAGING / "refuse-removal"
PRERM = PACKAGING / "debian/vastskyd.prerm"
POSTINST = PACKAGING / "debian/vastskyd.postinst"
POSTRM = PACKAGING / "debian/vastskyd.postrm"
SPEC = PACKAGING / "rpm/vastskyd.spec"
EXTENT = ExtentId("0123456789abcdef")
UNIT = "vastsky-export@{}.service loaded active running Vastsky export server for head {}\n"


@dataclass(frozen=True)
class Host:
    top: Path

    def __post_init__(self) -> None:
        for directory in ("run/systemd/system", "dev/vastsky/by-id", "usr/bin"):
            (self.top / directory).mkdir(parents=True)
        (self.top / "dev/dm-0").touch()
        self._script("usr/bin/systemctl", '#!/bin/sh\ncat "$0.said"\n')
        self._script("usr/bin/deb-systemd-invoke", '#!/bin/sh\necho "$*" >"$0.called"\n')
        self.export_to()
        self._script("refuse-removal", self._here(SCRIPT.read_text()))
        self._script("remove-guards", '#!/bin/sh\n: >"$0.called"\n')
        self._script("prerm", self._here(PRERM.read_text()))

    def _here(self, text: str) -> str:
        for known in ("/dev/", "/run/", "/sys/", "/var/lib/etcd"):
            text = text.replace(f" {known}", f" {self.top}{known}")
        return text.replace("/usr/libexec/vastskyd", str(self.top))

    def _script(self, name: str, text: str) -> None:
        (self.top / name).write_text(text)
        (self.top / name).chmod(0o755)

    def attach(self, name: str) -> None:
        for link in (name, f"by-id/{name}"):
            (self.top / "dev/vastsky" / link).symlink_to(self.top / "dev/dm-0")

    def export_to(self, *heads: str) -> None:
        said = "".join(UNIT.format(head, head) for head in heads)
        (self.top / "usr/bin/systemctl.said").write_text(said)

    def serve(self, directory: str) -> None:
        (self.top / "sys/kernel/config" / directory).mkdir(parents=True)

    def prerm(self, *words: str, **more: str) -> tuple[int, str]:
        env = {"PATH": f"{self.top}/usr/bin:{os.environ['PATH']}", **more}
        done = subprocess.run(
            [self.top / "prerm", *words],
            env=env, capture_output=True, text=True, timeout=30, check=False,
        )  # fmt: skip
        assert not done.stdout
        return done.returncode, done.stderr.replace(str(self.top), "")


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def test_removal_allowed_on_an_idle_host(host: Host) -> None:
    assert host.prerm("remove") == (0, "")
    stopped = (host.top / "usr/bin/deb-systemd-invoke.called").read_text()
    assert stopped == "stop vastsky-notify.service\n"


def test_removal_refused_while_volumes_are_attached(host: Host) -> None:
    host.attach("data")
    host.attach("more")
    code, said = host.prerm("remove")
    assert code == 1
    assert said.splitlines() == [
        "cannot remove vastskyd: this host is in use by its cluster.",
        "  volume data is attached here, as /dev/vastsky/data",
        "    next: unmount it, then vastskyctl volume detach data",
        "  volume more is attached here, as /dev/vastsky/more",
        "    next: unmount it, then vastskyctl volume detach more",
    ]


def test_removal_refused_while_disks_are_exported(host: Host) -> None:
    host.export_to("head1", "head-2.lan")
    code, said = host.prerm("remove", "in-favour", "other", "1.0")
    assert code == 1
    assert "that head1 uses (vastsky-export@head1.service)" in said
    assert "that head-2.lan uses (vastsky-export@head-2.lan.service)" in said
    assert said.count("next: vastskyctl disk list, then vastskyctl disk retire") == 2
    assert said.count("or reboot, if this host was removed from its cluster") == 2


@pytest.mark.parametrize(
    "target",
    [f"target/iscsi/{target_name(EXTENT, 3)}", f"nvmet/subsystems/{subsystem_name(EXTENT, 3)}"],
)
def test_removal_refused_while_kernel_targets_exist(host: Host, target: str) -> None:
    host.serve("target/iscsi/iqn.2003-01.org.linux-iscsi.host.x8664:sn.1")
    assert host.prerm("remove") == (0, "")
    host.serve(target)
    code, said = host.prerm("remove")
    assert code == 1
    assert f"data that other hosts use (/sys/kernel/config/{target})" in said
    assert "next: vastskyctl disk list, then vastskyctl disk retire" in said


def test_removal_refused_on_one_of_several_managers(host: Host) -> None:
    said = "vastsky-etcd.service loaded active running Vastsky etcd member\n"
    (host.top / "usr/bin/systemctl.said").write_text(said)
    assert host.prerm("remove") == (
        1,
        "cannot remove vastskyd: this host is in use by its cluster.\n"
        "  this host is one of the cluster's managers (vastsky-etcd.service)\n"
        "    next: vastskyctl cluster set, with --manager HOST for each remaining manager;"
        " or systemctl stop vastskyd vastsky-etcd.service, if this host was removed from its"
        " cluster\n",
    )


@pytest.mark.parametrize(
    "words", ["upgrade 0.3.0", "deconfigure in-favour other 1.0", "failed-upgrade 0.1"]
)
def test_an_upgrade_is_never_refused(host: Host, words: str) -> None:
    host.attach("data")
    host.export_to("head1")
    assert host.prerm(*words.split()) == (0, "")


def test_removal_from_another_root_ignores_this_host(host: Host) -> None:
    host.attach("data")
    assert host.prerm("remove", DPKG_ROOT="/srv/image") == (0, "")
    (host.top / "run/systemd/system").rmdir()
    assert host.prerm("remove") == (0, "")


def test_dangling_link_is_not_a_volume(host: Host) -> None:
    host.attach("data")
    (host.top / "dev/dm-0").unlink()
    assert host.prerm("remove") == (0, "")


def test_only_a_removal_that_succeeds_undoes_the_guards(host: Host) -> None:
    host.attach("data")
    assert (host.prerm("upgrade")[0], host.prerm("remove")[0]) == (0, 1)
    assert not (host.top / "remove-guards.called").exists()
    (host.top / "dev/dm-0").unlink()
    assert host.prerm("remove") == (0, "")
    assert (host.top / "remove-guards.called").exists()


def test_rpm_runs_the_same_check_on_removal() -> None:
    preun = SPEC.read_text().partition("\n%preun\n")[2].partition("\n\n")[0]
    assert [line for line in preun.splitlines() if not line.startswith("#")] == [
        "if [ $1 -eq 0 ]; then",
        "    %{_libexecdir}/vastskyd/refuse-removal || exit 1",
        "fi",
        "%systemd_preun vastskyd.service vastsky-notify.service",
        "if [ $1 -eq 0 ] || ! grep -qs /srv/vastsky %{_tmpfilesdir}/vastskyd.conf; then",
        "    %{_libexecdir}/vastskyd/remove-guards",
        "fi",
    ]


CALLED = ("rm", "touch", "udevadm", "systemd-sysusers", "busctl", "modprobe")


def called(host: Host, script: Path, *words: str, **more: str) -> list[str]:
    """What the maintainer's script asks of the host, which is running systemd."""
    log = host.top / "called"
    log.write_text("")
    for name in CALLED:
        host._script(f"usr/bin/{name}", f'#!/bin/sh\necho "{name} $*" >>{log}\n')
    host._script("script", host._here(script.read_text()))
    env = {"PATH": f"{host.top}/usr/bin:{os.environ['PATH']}", **more}
    subprocess.run([host.top / "script", *words], env=env, timeout=30, check=True)
    return log.read_text().splitlines()


def test_purging_an_image_does_not_affect_the_build_host(host: Host) -> None:
    image = "/srv/image"
    assert called(host, POSTRM, "remove") == ["udevadm control --reload"]
    assert called(host, POSTRM, "purge") == [
        "rm -rf /etc/vastsky /var/lib/vastsky /var/lib/vastsky-etcd /var/lib/vastsky-notify"
    ]
    assert called(host, POSTRM, "remove", DPKG_ROOT=image) == []
    assert called(host, POSTRM, "purge", DPKG_ROOT=image) == [
        f"rm -rf {image}/etc/vastsky {image}/var/lib/vastsky {image}/var/lib/vastsky-etcd"
        f" {image}/var/lib/vastsky-notify"
    ]


def test_installing_into_an_image_does_not_affect_the_build_host(host: Host) -> None:
    image = "/srv/image"
    made = called(host, POSTINST, "configure", DPKG_ROOT=image)
    assert made == [f"systemd-sysusers --root={image} vastskyd.conf"]
    here = called(host, POSTINST, "configure", "0.1.0")
    assert here[0] == "systemd-sysusers vastskyd.conf"
    programs = [each.split()[0] for each in here[1:]]
    assert programs == ["touch", "udevadm", "udevadm", "busctl", "modprobe"]
    (host.top / "run/systemd/system").rmdir()
    assert called(host, POSTINST, "configure") == ["systemd-sysusers vastskyd.conf"]


@pytest.mark.parametrize(
    "words", ["abort-upgrade 0.3.0", "abort-remove", "abort-deconfigure in-favour other 1.0"]
)
def test_aborted_operations_change_nothing(host: Host, words: str) -> None:
    assert called(host, POSTINST, *words.split()) == []
    assert called(host, POSTRM, "upgrade", "0.3.0") == []
    assert called(host, POSTRM, "failed-upgrade", "0.1.0", "0.2.0") == []


@pytest.mark.parametrize(
    ("data", "automatic", "code"),
    [("member", "etcd-server", 1), ("member", "", 0), ("default/member", "etcd-server", 0)],
)
def test_removal_refused_while_it_endangers_another_etcd(
    host: Host, data: str, automatic: str, code: int
) -> None:
    (host.top / "var/lib/etcd" / data).mkdir(parents=True)
    host._script("usr/bin/apt-mark", f"#!/bin/sh\necho {automatic}\n")
    status, said = host.prerm("remove")
    assert (status, said.count("next: apt-mark manual etcd-server")) == (code, code)
    assert host.prerm("upgrade", "1.0") == (0, "")


@pytest.mark.parametrize(
    ("data", "query_status", "warns"),
    [("member", 0, True), ("member", 1, False), ("default/member", 0, False)],
)
def test_installation_warns_beside_another_etcd(
    host: Host, capfd: pytest.CaptureFixture[str], data: str, query_status: int, warns: bool
) -> None:
    (host.top / "var/lib/etcd" / data).mkdir(parents=True)
    host._script("usr/bin/dpkg-query", f"#!/bin/sh\nexit {query_status}\n")
    called(host, POSTINST, "configure")
    assert ("never purge the package etcd-server" in capfd.readouterr().err) == warns


@pytest.mark.parametrize(
    ("previous", "warns"), [("", False), ("0.2.0", True), ("0.9.0", True), ("0.10.0", False)]
)
def test_upgrade_warns_if_it_skips_the_compatible_releases(host, capfd, previous, warns):
    require_program("dpkg", "dpkg")
    called(host, POSTINST, "configure", previous)
    assert ("can no longer connect" in capfd.readouterr().err) == warns
