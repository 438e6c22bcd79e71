"""The commands that `vastskyctl objects create` prints work with the AWS CLI."""

import os
import subprocess
import time
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.dbus.fake_cluster import STORE
from tests.requirements import require_program
from tests.waiting import HANG_LIMIT_S
from vastskyd.cli.commands.objects.key import new_key_id, new_secret
from vastskyd.cli.output.objects import show_access
from vastskyd.model.api.views import StoreAccess
from vastskyd.model.cluster.objects.services import GatewayKey, TlsIdentity
from vastskyd.model.cluster.objects.stores import CertificateOrder
from vastskyd.peers.store_ca import certify

pytestmark = pytest.mark.long


def test_the_printed_commands_create_a_bucket(site, tmp_path: Path, capsys) -> None:
    require_program("aws", "awscli")
    life = {"begins_s": time.time() - 60, "ends_s": time.time() + 86400}
    ca = certify(CertificateOrder(subject="store", **life))
    tls = certify(CertificateOrder(subject="S3", ca=ca, names=("127.0.0.1",), **life))
    key = GatewayKey(id=new_key_id(), secret=new_secret())
    site.keys = (key,)
    site.index.change(s3_identity=TlsIdentity(certificate=tls.certificate, key=tls.key))
    site.create()
    store = replace(STORE, endpoint=f"https://127.0.0.1:{site.index.service.s3_port}")
    access = StoreAccess(store=store, key_id=key.id, secret=key.secret)
    show_access(access, "admin", restricted=False, buckets=())
    _, *commands = capsys.readouterr().out.splitlines()

    (tmp_path / "ca").write_text(ca.certificate)
    assert "--endpoint-url" in commands[-1], "an old AWS CLI would contact Amazon"
    environment = {"HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}
    subprocess.run(
        ["sh", "-ec", "\n".join(("vastskyctl() { cat ca; }", *commands))],
        cwd=tmp_path,
        env={"PATH": os.environ["PATH"], **environment},
        timeout=HANG_LIMIT_S,
        check=True,
    )
    buckets = site.index.client(key, tmp_path / "ca").list_buckets()["Buckets"]
    assert [each["Name"] for each in buckets] == ["test"]
