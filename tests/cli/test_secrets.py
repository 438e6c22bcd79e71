"""Passwords and keys from files and standard input."""

import io
from pathlib import Path

import pytest

from vastskyd.cli.secrets import FILE_BYTES_MAX, read_text, secret_from
from vastskyd.model.errors import InvalidError, NotFoundError

SECRET = "correct hörse #1"


@pytest.mark.parametrize(
    "data",
    [
        SECRET.encode(),
        f"{SECRET}\n".encode(),
        f"\n  {SECRET} \t\r\n\r\n".encode(),
        f"{SECRET}\r\n".encode("utf-8-sig"),
        f"{SECRET}\r\n".encode("utf-16"),
        f"\ufeff{SECRET}\r".encode("utf-16-be"),
    ],
)
def test_encodings_and_white_space_do_not_change_the_secret(
    data: bytes, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "secret").write_bytes(data)
    assert secret_from(str(tmp_path / "secret"), "password") == SECRET
    for file in (None, "-"):
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(data)))
        assert secret_from(file, "password") == SECRET


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b" \n", "is empty"),
        (b"# the NAS\ncorrect horse\n", "has several lines"),
        (SECRET.encode("latin-1"), "is not UTF-8 text"),
        (b"\x30\x82\x01\x0a", "is in DER format"),
        ("correct horse".encode("utf-16-le"), "contains control characters"),
        (b"correct" * FILE_BYTES_MAX, "is larger than 1 MiB"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_an_ambiguous_file_is_refused_without_quoting_it(
    data: bytes, reason: str, tmp_path: Path
) -> None:
    file = tmp_path / "secret"
    file.write_bytes(data)
    with pytest.raises(InvalidError) as refused:
        secret_from(str(file), "password")
    assert refused.value.message == f"the password in {file} {reason}"


def test_an_unreadable_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(NotFoundError, match=r"cannot read the SSH key in \S+/missing: No such"):
        read_text(str(tmp_path / "missing"), "SSH key")
    with pytest.raises(InvalidError, match="Is a directory"):
        read_text(str(tmp_path), "SSH key")


def test_a_key_file_gets_unix_line_endings(tmp_path: Path) -> None:
    (tmp_path / "key").write_bytes(b"one\r\ntwo\r\n")
    assert read_text(str(tmp_path / "key"), "SSH key") == "one\ntwo\n"
