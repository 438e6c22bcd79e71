import pytest
from msgspec.structs import replace

from vastskyd.model.backup_access import BackupAccess, check_access, target_kind
from vastskyd.model.errors import InvalidError

FOLDER = BackupAccess(url="/mnt/nas", password="hunter2")
S3 = replace(FOLDER, url="s3:https://host/bucket", s3_access_key="id", s3_secret_key="hunter2")
SFTP = replace(FOLDER, url="sftp:u@h:/p", ssh_key="PRIVATE KEY-----hunter2", ssh_known_hosts="h k")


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
        (SFTP, {"ssh_known_hosts": ""}),
        (SFTP, {"ssh_key": "/root/.ssh/id_rsa"}),
    ],
)
def test_invalid_credentials_are_refused_without_being_quoted(access, change):
    check_access(access)
    with pytest.raises(InvalidError) as caught:
        check_access(replace(access, **change))
    assert "hunter2" not in caught.value.message + caught.value.hint + repr(access)
