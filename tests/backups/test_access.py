import subprocess

import pytest
from msgspec.structs import replace

from tests.backups.target_fixtures import FOLDER, SFTP
from tests.requirements import require_program
from vastskyd.model.backup_access import BackupCredentials, check_access, target_kind
from vastskyd.model.errors import InvalidError

CERTIFICATE = "-----BEGIN CERTIFICATE-----\nAAAA\nBB==\n-----END CERTIFICATE-----\n"
S3 = replace(FOLDER, url="s3:https://host/bucket", s3_access_key="id", s3_secret_key="hunter2")


@pytest.mark.parametrize(
    ("url", "kind"),
    [
        ("/mnt/my nas/--force", "folder"),
        ("s3:s3.example.org/bucket", "s3"),
        ("s3:http://[::1]:9000/bucket/a/b", "s3"),
        ("sftp:backup@nas:relative", "sftp"),
        ("sftp://backup@nas:2222//srv/x", "sftp"),
        ("rest:https://nas:8000/", "rest"),
    ],
)
def test_valid_urls(url, kind):
    assert target_kind(url) == kind


@pytest.mark.parametrize(
    "url",
    [
        *("", "/", "relative", "--repo=/x", "/a\nb", "/a\0b", "/a/../b", "/" + "a" * 1024),
        *("rclone:remote:", "local:/x", "s3:https://host", "s3:https://id:hunter2@host/bucket"),
        *("sftp:-oOption=x:/p", "sftp:u@-oOption=x:/p", "sftp:-u@h:/p", "sftp://u@h:0//p"),
        *("sftp:u@h:~/p", "sftp:u@h:/p q", "sftp://u:hunter2@h//p", "sftp://u@h:65536//p"),
        *("rest:https://u:hunter2@host/", "rest:http+unix:///x.sock:/", "rest:https://host/?a=b"),
    ],
)
def test_invalid_urls_are_refused_without_being_quoted(url):
    with pytest.raises(InvalidError) as caught:
        target_kind(url)
    assert "hunter2" not in caught.value.message + caught.value.hint


@pytest.mark.parametrize(
    ("access", "change"),
    [
        (FOLDER, {"password": ""}),
        (FOLDER, {"password": "hunter2 "}),
        (FOLDER, {"password": "hunter2\nmore"}),
        (FOLDER, {"password": "hunter2" * 200}),
        (FOLDER, {"s3_secret_key": "hunter2"}),
        (S3, {"s3_access_key": ""}),
        (S3, {"s3_secret_key": "hunter2\0"}),
        (S3, {"ca_certificate": "/etc/ca.pem"}),
        (S3, {"ca_certificate": CERTIFICATE[:-20]}),
        (S3, {"ca_certificate": CERTIFICATE * 2000}),
        (SFTP, {"ssh_known_hosts": ""}),
        (SFTP, {"ssh_known_hosts": "h k\0"}),
        (SFTP, {"ssh_key": "/root/.ssh/id_rsa"}),
    ],
)
def test_invalid_credentials_are_refused_without_being_quoted(access, change):
    check_access(access)
    with pytest.raises(InvalidError) as caught:
        check_access(replace(access, **change))
    assert "hunter2" not in caught.value.message + caught.value.hint + repr(access)


@pytest.mark.parametrize(
    "saved",
    [
        lambda text: text,
        lambda text: text.rstrip(),
        lambda text: "\ufeff" + text.replace("\n", "\r\n"),
        lambda text: text.replace("\n", " \n"),
        lambda text: "\n\t" + text.replace("\n", "\n\n  "),
    ],
)
def test_files_are_normalized(saved):
    files = {
        "ssh_key": "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n",
        "ssh_known_hosts": "# Büro\nh k\n",
        "ca_certificate": CERTIFICATE,
    }
    credentials = BackupCredentials(**{name: saved(text) for name, text in files.items()})
    access = credentials.access(SFTP.url, SFTP.password)
    assert access == replace(SFTP, **files)
    check_access(replace(access, ca_certificate=""))


def test_only_the_certificates_of_a_bundle_are_kept():
    key = CERTIFICATE.replace("CERTIFICATE", "PRIVATE KEY")
    bundle = BackupCredentials(ca_certificate=f"# Főtanúsítvány\n{CERTIFICATE}{key}{CERTIFICATE}")
    assert bundle.access(S3.url, "x").ca_certificate == 2 * CERTIFICATE


@pytest.mark.long
@pytest.mark.parametrize("form", ["RFC4716", "PKCS8", "PEM"])
def test_key_with_a_passphrase_is_refused(tmp_path, form):
    keygen = require_program("ssh-keygen", "openssh-client")

    def with_key(passphrase):
        path = tmp_path / f"key{passphrase}"
        options = ["-qt", "ecdsa", "-a", "1", "-m", form, "-N", passphrase, "-f", path]
        subprocess.run([keygen, *options], check=True)
        return replace(SFTP, ssh_key=path.read_text())

    check_access(with_key(""))
    with pytest.raises(InvalidError, match="has a passphrase"):
        check_access(with_key("open sesame"))
