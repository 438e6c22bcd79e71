"""Unmodified command-line clients, with their default settings."""

import json
import os
import random
import re
import subprocess

import pytest

from tests.objects.s3.gateway import KEY, Gateway
from tests.requirements import require_program

pytestmark = [
    pytest.mark.long,
    pytest.mark.parametrize("tls", [False, True], ids=["http", "https"]),
]

FILES = {
    "empty": b"",
    "a b+c%20&<é>.txt": b"odd name",
    "dir/medium": random.Random(1).randbytes(100_000),
    "dir/large": random.Random(2).randbytes(18_000_000),
}


@pytest.fixture(scope="module", params=["sqlite", "postgres"])
def gateway(request, gateway, tmp_path_factory):
    if request.param == "sqlite":
        yield gateway
        return
    url = request.getfixturevalue("postgres").new_database()
    with Gateway(tmp_path_factory.mktemp("gateway"), index_url=url) as running:
        yield running


def contents(directory):
    files = (each for each in directory.rglob("*") if each.is_file())
    return {str(each.relative_to(directory)): each.read_bytes() for each in files}


@pytest.fixture
def client(tmp_path):
    """Returns a function that binds a program to its options. It runs beside the folder `in`."""
    for name, data in FILES.items():
        (tmp_path / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "in" / name).write_bytes(data)
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(tmp_path),
        "LC_ALL": "C.UTF-8",
        "AWS_ACCESS_KEY_ID": KEY.id,
        "AWS_SECRET_ACCESS_KEY": KEY.secret,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
    }

    def bind(program, package, *options, **variables):
        def run(*arguments):
            done = subprocess.run(
                [require_program(program, package), *options, *arguments],
                cwd=tmp_path,
                env=environment | variables,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=300,
                check=False,
            )
            assert done.returncode == 0, done.stderr
            assert "NotImplemented" not in done.stderr
            return done.stdout

        return run

    return bind


def test_aws_cli(gateway, client, tmp_path, tls):
    options = ("--endpoint-url", gateway.url(tls), "--ca-bundle", gateway.certificate)
    aws = client("aws", "awscli", *options)
    bucket = f"aws-{tls:d}"
    aws("s3", "mb", f"s3://{bucket}")
    aws("s3", "sync", "in", f"s3://{bucket}/a")
    assert aws("s3", "sync", "in", f"s3://{bucket}/a") == ""
    version = tuple(map(int, re.match(r"aws-cli/(\d+)\.(\d+)", aws("--version")).groups()))
    if version >= (2, 23):  # the first to send a checksum by default
        for key in (b"a/dir/medium", b"a/dir/large"):
            assert gateway.run(gateway.store.head(bucket, key)).checksum.algorithm == "CRC64NVME"
    aws("s3", "mv", "--recursive", f"s3://{bucket}/a", f"s3://{bucket}/b")
    aws("s3", "sync", f"s3://{bucket}/b", "out")
    assert contents(tmp_path / "out") == FILES
    aws("s3", "rb", "--force", f"s3://{bucket}")
    assert gateway.request("HEAD", f"/{bucket}").status == 404


def test_rclone(gateway, client, tmp_path, tls):
    options = ("--ca-cert", gateway.certificate, "--retries=1", "--low-level-retries=1")
    remote = {
        "TYPE": "s3",
        "PROVIDER": "Other",
        "ENDPOINT": gateway.url(tls),
        "ACCESS_KEY_ID": KEY.id,
        "SECRET_ACCESS_KEY": KEY.secret,
        "UPLOAD_CUTOFF": "5M",
        "COPY_CUTOFF": "5M",
    }
    variables = {f"RCLONE_CONFIG_STORE_{name}": value for name, value in remote.items()}
    rclone = client("rclone", "rclone", *options, **variables)
    bucket = f"rclone-{tls:d}"
    rclone("sync", "in", f"store:{bucket}/a")
    rclone("check", "in", f"store:{bucket}/a")
    rclone("backend", "versioning", f"store:{bucket}", "Enabled")
    rclone("touch", f"store:{bucket}/a/dir/medium")
    rclone("move", f"store:{bucket}/a", f"store:{bucket}/b")
    rclone("copy", f"store:{bucket}/b", "out")
    assert contents(tmp_path / "out") == FILES
    rclone("purge", f"store:{bucket}")
    assert gateway.request("HEAD", f"/{bucket}").status == 404


def test_restic(gateway, client, tmp_path, tls):
    options = ("--repo", f"s3:{gateway.url(tls)}/restic-{tls:d}", "--cacert", gateway.certificate)
    restic = client("restic", "restic", *options, "--no-cache", RESTIC_PASSWORD="password")
    restic("init")
    restic("backup", "in")
    (tmp_path / "in/dir/medium").unlink()
    restic("backup", "in")
    restic("forget", "--keep-last=1", "--prune", "--max-unused=0")
    restic("check", "--read-data")
    assert len(json.loads(restic("snapshots", "--json"))) == 1
    restic("restore", "latest", "--target", "out")
    assert contents(tmp_path / "out/in") == contents(tmp_path / "in")
