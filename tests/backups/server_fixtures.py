"""Runs private S3 and SFTP servers on loopback."""

import contextlib
import os
import signal
import socket
import subprocess
import time

from msgspec.structs import replace

from tests.backups.volume import PASSWORD
from tests.free_port import free_port
from tests.objects.s3.gateway import KEY, Gateway
from tests.requirements import require_program
from tests.waiting import block_until
from tools import backup_programs
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.cluster.objects.stores import CertificateOrder
from vastskyd.objects.config import AccessKey
from vastskyd.peers.store_ca import certify

SSHD_CONFIG = """
ListenAddress 127.0.0.1:{port}
HostKey /etc/host
AuthorizedKeysFile /etc/user.pub
PasswordAuthentication no
KbdInteractiveAuthentication no
StrictModes no
PidFile none
PerSourcePenalties no
Subsystem sftp internal-sftp {options}
"""
SSHD_SCRIPT = """
cd "$0"; mount --bind "$1" etc; mount --bind -o "$3" "$2" home; mount --rbind /dev dev
mount -t tmpfs tmpfs run; mkdir run/sshd
exec timeout 600 chroot . /usr/sbin/sshd -D -e -f /etc/sshd_config
"""


@contextlib.contextmanager
def serving(argv, port):
    def is_listening():
        assert server.poll() is None
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with subprocess.Popen(argv, process_group=0) as server:
        try:
            block_until(is_listening)
            yield server
        finally:
            os.killpg(server.pid, signal.SIGKILL)


@contextlib.contextmanager
def object_store(volume):
    """Like a cluster's object store: with a CA of its own, and a key for only one bucket."""
    order = CertificateOrder(subject="store", begins_s=time.time() - 60, ends_s=time.time() + 3600)
    ca = certify(order)
    server = certify(replace(order, subject="S3 endpoint", ca=ca, names=("127.0.0.1",)))
    gateway = Gateway(volume.directory)
    gateway.certificate.write_text(server.certificate + server.key)
    gateway.keys[KEY.id] = AccessKey(KEY.id, KEY.secret, buckets=("backups",))
    with gateway:
        access = BackupAccess(
            url=f"s3:{gateway.url(tls=True)}/backups/cluster",
            password=PASSWORD,
            s3_access_key=KEY.id,
            s3_secret_key=KEY.secret,
            ca_certificate=ca.certificate,
        )
        yield access, gateway


@contextlib.contextmanager
def sftp_server(volume, mount_options="rw", server_options=""):
    """Runs Debian 13's sshd in its unpacked tree, where /home is the volume's folder target."""
    keygen, port = require_program("ssh-keygen", "openssh-client"), free_port()
    (etc := volume.directory / "etc").mkdir()
    for name in ("host", "user"):
        subprocess.run([keygen, "-qt", "ed25519", "-N", "", "-f", etc / name], check=True)
    (etc / "passwd").write_text("root:*:0:0::/home:/usr/bin/dash\nsshd:*:99:99::/run/sshd:/\n")
    (etc / "sshd_config").write_text(SSHD_CONFIG.format(port=port, options=server_options))
    arguments = (backup_programs.unpacked(), etc, volume.folder, mount_options)
    with serving(["unshare", "--mount", "sh", "-ec", SSHD_SCRIPT, *arguments], port):
        yield BackupAccess(
            url=f"sftp://root@127.0.0.1:{port}//home",
            password=PASSWORD,
            ssh_key=(etc / "user").read_text().strip(),
            ssh_known_hosts=f"[127.0.0.1]:{port} {(etc / 'host.pub').read_text()}",
        )
