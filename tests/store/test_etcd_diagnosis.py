"""Faults of a host are told from damage. test_etcd.py has the messages of real damage."""

import os
from pathlib import Path

import pytest

from vastskyd.model.state.member_report import MemberCondition
from vastskyd.store.etcd.diagnosis import diagnose_log, lack_of_space


@pytest.mark.parametrize(
    "log",
    [
        '{"level":"fatal","msg":"failed to repair WAL","error":"no space left on device"}',
        '{"level":"fatal","msg":"failed to read WAL","error":"read 0.wal: input/output error"}',
        '{"level":"fatal","msg":"discovery failed","error":"open member/wal: too many open files"}',
        '{"level":"fatal","msg":"invalid downgrade; server version is lower"}',
        "fatal error: runtime: out of memory",
    ],
)
def test_fault_of_the_host_is_no_damage(log: str) -> None:
    assert diagnose_log(log).condition is MemberCondition.FAILED


def test_only_complete_fatal_messages_count() -> None:
    assert diagnose_log('{"level":"error","msg":"invalid database"}\n{"level":"fatal","ms') is None


@pytest.mark.parametrize(
    ("size_mib", "free_mib", "inodes", "free_inodes", "expected"),
    [
        (1 << 20, 1024, 1000, 100, ""),
        (1 << 20, 1023, 1000, 100, "less than 1.0 GiB free in /x"),
        (10_000, 499, 1000, 100, "less than 500.0 MiB free in /x"),
        (1000, 127, 1000, 100, "less than 128.0 MiB free in /x"),
        (1000, 128, 1000, 99, "fewer than 100 free inodes in /x"),
        (1000, 128, 0, 0, ""),
    ],
)
def test_low_space(monkeypatch, size_mib, free_mib, inodes, free_inodes, expected) -> None:
    fields = (4096, 1 << 20, size_mib, size_mib, free_mib, inodes, inodes, free_inodes, 0, 255)
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result(fields))
    assert lack_of_space(Path("/x")) == expected


def test_absent_directory_lacks_no_space(tmp_path: Path) -> None:
    assert not lack_of_space(tmp_path / "absent")
