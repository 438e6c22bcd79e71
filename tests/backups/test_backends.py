"""Tests S3, SFTP and REST targets against private servers on loopback."""

import base64
import contextlib
import hashlib
import os
import signal
import socket
import threading

import pytest
from msgspec.structs import replace

from tests.backups.server_fixtures import object_store, serving, sftp_server
from tests.backups.target_fixtures import extract
from tests.backups.volume import PASSWORD, Volume, children, digest
from tests.free_port import free_port
from tools import backup_programs
from vastskyd.backups.target import Target
from vastskyd.backups.values import Retention
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.errors import CancelledError, DeniedError, NotFoundError, UnreachableError

pytestmark = pytest.mark.long


@pytest.fixture
def s3(volume):
    with object_store(volume) as (access, _):
        yield access


@pytest.fixture
def sftp(volume):
    with sftp_server(volume) as access:
        yield access


@pytest.fixture
def rest_server(volume, request):
    port, users = free_port(), volume.directory / "htpasswd"
    users.write_bytes(b"user:{SHA}" + base64.b64encode(hashlib.sha1(b"rest secret").digest()))
    argv = ["timeout", "600", backup_programs.unpacked() / "usr/bin/restic-rest-server"]
    argv += [f"--listen=127.0.0.1:{port}", f"--path={volume.folder}", f"--htpasswd-file={users}"]
    argv += getattr(request, "param", ())
    url = f"rest:http://127.0.0.1:{port}"
    with serving(argv, port) as server:
        access = BackupAccess(
            url=url, password=PASSWORD, rest_user="user", rest_password="rest secret"
        )
        yield access, server


@pytest.fixture
def rest(rest_server):
    return rest_server[0]


def secrets_of(access):
    found = (access.password, access.s3_secret_key, access.rest_password, access.ssh_key[40:80])
    return [each for each in found if each]


@pytest.mark.parametrize("kind", ["s3", "sftp", "rest"])
def test_life_cycle(volume, request, kind):
    access = request.getfixturevalue(kind)
    volume.use(access)
    assert volume.target.initialize() == (kind == "s3")
    volume.write(1, 20, 71)
    first = volume.back_up()
    volume.write(20)
    second = volume.back_up()
    assert volume.target.apply_retention(volume.id, Retention(last=1)) == [first]
    volume.target.prune(volume.id)
    volume.target.verify(volume.id)
    volume.check(volume.target.find("data"))

    commands = []

    def record_commands(offset, content):
        for pid, words in children().items():
            commands.extend([*words, *(each for line in children(pid).values() for each in line)])

    volume.fill()
    volume.target.restore(volume.back_up(), record_commands)
    assert "dump" in commands
    assert not [secret for secret in secrets_of(access) if secret in " ".join(commands)]
    with pytest.raises(NotFoundError, match="no backup catalog"):
        Target(replace(access, url=f"{access.url}/other")).back_up(volume.snapshot())
    assert volume.target.backups(volume.id)[0] == second


@pytest.mark.parametrize("kind", ["s3", "sftp"])
def test_extract_reads_files_that_were_pasted_on_windows(volume, request, kind):
    access = request.getfixturevalue(kind)
    volume.use(access)
    volume.target.initialize()
    volume.write(1)
    backup = volume.back_up()
    files = {
        "password": access.password,
        "s3-secret-key": access.s3_secret_key,
        "ca": access.ca_certificate,
        "ssh-key": access.ssh_key,
        "ssh-known-hosts": access.ssh_known_hosts,
    }
    options = ["--s3-access-key", access.s3_access_key] if kind == "s3" else []
    for name, text in files.items():
        if text:
            pasted = " \r\n".join(f"  {line}" for line in text.splitlines())
            (volume.directory / name).write_bytes(pasted.encode("utf-8-sig"))
            options += [f"--{name}-file", str(volume.directory / name)]
    done = extract(access.url, "data", str(image := volume.directory / "out"), *options)
    assert done.exit_code == 0, done.stderr
    assert digest(image.read_bytes()) == digest(volume.image(backup.content))


@pytest.mark.parametrize(
    ("kind", "member", "value", "message"),
    [
        ("s3", "s3_secret_key", "wrong secret", "rejected the credentials|denies access"),
        ("s3", "s3_access_key", "wrong id", "rejected the credentials|denies access"),
        ("s3", "ca_certificate", "", "certificate that is not trusted"),
        ("sftp", "ssh_known_hosts", "other key", "unknown SSH host key"),
        ("sftp", "ssh_key", "not a PRIVATE KEY-----", "rejected the credentials"),
        ("rest", "rest_password", "wrong secret", "rejected the credentials"),
    ],
)
def test_wrong_credentials(volume, request, kind, member, value, message):
    access = replace(request.getfixturevalue(kind), **{member: value})
    with pytest.raises(DeniedError, match=message) as caught:
        Target(access).initialize()
    assert not [secret for secret in secrets_of(access) if secret in caught.value.message]


@pytest.mark.parametrize("listening", [False, True], ids=["refusing", "silent"])
@pytest.mark.parametrize("kind", ["s3", "sftp", "rest"])
def test_unreachable_server(programs, kind, listening):
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        if listening:
            server.listen()
        host = f"127.0.0.1:{server.getsockname()[1]}"
        members = {
            "s3": {
                "url": f"s3:http://{host}/bucket",
                "s3_access_key": "id",
                "s3_secret_key": "key",
            },
            "sftp": {
                "url": f"sftp://root@{host}//home",
                "ssh_key": "PRIVATE KEY-----",
                "ssh_known_hosts": "host key",
            },
            "rest": {"url": f"rest:http://{host}"},
        }
        with pytest.raises(UnreachableError):
            Target(BackupAccess(password=PASSWORD, **members[kind]), patience_s=2).initialize()


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_server_fails_during_a_restore(volume, rest_server, fault):
    access, server = rest_server
    volume.size_bytes *= 3
    volume.fill()
    backup = volume.back_up()
    with pytest.raises(UnreachableError):
        Target(access, patience_s=3).restore(backup, lambda *_: os.killpg(server.pid, fault))


def test_silent_server_ends_an_extraction(volume, rest_server):
    backup = volume.back_up()
    os.killpg(rest_server[1].pid, signal.SIGSTOP)
    with pytest.raises(UnreachableError):
        Target(rest_server[0], patience_s=3).extract(backup, volume.directory / "out")


@pytest.mark.parametrize("rest_server", [["--append-only"]], indirect=True)
def test_append_only_server_fails_each_removal(volume, rest_server):
    first, second = volume.back_up(), volume.back_up()
    (volume.repository / "data/ab" / ("ab" * 32)).write_bytes(b"an unused pack")
    volume.use(rest_server[0])
    for operation in (
        lambda: volume.target.delete(first),
        lambda: volume.target.apply_retention(volume.id, Retention(last=1)),
        lambda: volume.target.prune(volume.id),
    ):
        with pytest.raises(DeniedError):
            operation()
    volume.check(first, second)


def test_slow_writer_is_not_mistaken_for_a_silent_target(volume):
    volume.fill()
    backup = volume.back_up()
    offsets = []

    def write(offset, content):
        if not offsets:
            threading.Event().wait(4)
        offsets.append(offset)

    Target(volume.access, patience_s=3).restore(backup, write)
    assert len(offsets) == len(volume.blocks)


def test_cancelling_does_not_wait_for_a_silent_server(programs, tmp_path):
    cancel = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as server, contextlib.ExitStack() as stack:
        server.settimeout(60)

        def accept_and_cancel():
            stack.enter_context(server.accept()[0])
            cancel.set()

        volume = Volume(tmp_path)
        url = f"rest:http://127.0.0.1:{server.getsockname()[1]}"
        volume.use(replace(volume.access, url=url), cancel=cancel, patience_s=600)
        threading.Thread(target=accept_and_cancel).start()
        with pytest.raises(CancelledError):
            volume.back_up()
