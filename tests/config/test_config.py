"""Checks which configuration files are accepted, and what the messages about mistakes say."""

import codecs
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.config.settings_fixtures import EVERYTHING, WRONG, mistakes, written_files
from vastskyd.config.check import Setting, check_text
from vastskyd.config.files import load, read
from vastskyd.config.settings import (
    ALLOWED_VALUES,
    CHECKS,
    EFFECTS,
    TABLES,
    Config,
    LogLevel,
    conflicts,
)
from vastskyd.config.toml_format import written
from vastskyd.model.cluster.records import Encryption, Role
from vastskyd.model.errors import InvalidError
from vastskyd.model.record import Record
from vastskyd.model.units import GIB

EXAMPLE = Path(__file__).parents[2] / "packaging" / "vastskyd.toml"


def keys(of: type[Record] = Config, prefix: str = "") -> Iterator[str]:
    for field in msgspec.structs.fields(of):
        if isinstance(field.type, type) and issubclass(field.type, Record):
            yield from keys(field.type, f"{prefix}{field.name}.")
        else:
            yield prefix + field.name


# --- what is accepted -------------------------------------------------------------------------


def test_no_file_means_the_defaults(tmp_path: Path) -> None:
    config = load(tmp_path / "vastskyd.toml")
    assert config == Config()
    assert config.port == 8884
    assert config.roles is None
    assert config.placement.segment_max_bytes == 64 * GIB


def test_every_option_is_read(tmp_path: Path) -> None:
    reading = read(written_files(tmp_path, EVERYTHING))
    config = reading.config
    assert not reading.mistakes
    assert set(reading.origins) == set(keys())
    assert not [key for key in keys() if config.value_of(key) == Config().value_of(key)]
    assert config.roles == (Role.STORAGE, Role.HEAD)
    assert config.addresses == ("10.0.1.7", "fd00::7")
    assert config.log_level is LogLevel.DEBUG
    assert config.timeouts.leg_timeout_s == 7.0
    assert config.placement.segment_max_bytes == 1536 * GIB
    assert config.placement.data_encryption is Encryption.NONE
    assert config.state_path == Path("/srv/state")


def test_drop_ins_are_merged_in_name_order_and_within_tables(tmp_path: Path) -> None:
    path = written_files(
        tmp_path,
        "port = 1\n[timeouts]\nheartbeat_s = 5\ndead_after_s = 20",
        b_late="\nport = 3",
        a_early="port = 2\n[timeouts]\ndead_after_s = 30",
    )
    reading = read(path)
    assert reading.config.port == 3
    timeouts = reading.config.timeouts
    assert (timeouts.heartbeat_s, timeouts.dead_after_s) == (5, 30)
    where = {key: str(place.file.name) + f":{place.line}" for key, place in reading.origins.items()}
    assert where == {
        "port": "b_late.toml:2",
        "timeouts.heartbeat_s": "vastskyd.toml:3",
        "timeouts.dead_after_s": "a_early.toml:3",
    }
    assert [file.name for file in reading.files] == ["vastskyd.toml", "a_early.toml", "b_late.toml"]


def test_pipe_among_the_drop_ins_is_an_error_and_does_not_block(tmp_path: Path) -> None:
    path = written_files(tmp_path, "", more="")
    os.mkfifo(tmp_path / "vastskyd.toml.d" / "x.toml")
    (mistake,) = read(path).mistakes
    assert "x.toml" in str(mistake)
    assert "not a regular file" in str(mistake)


def test_editor_files_are_not_drop_ins(tmp_path: Path) -> None:
    path = written_files(tmp_path, "", **{".#mine": "prot = 1", ".mine": "?"})
    (tmp_path / "vastskyd.toml.d" / "mine.toml~").write_text("prot = 1")
    assert load(path) == Config()


# --- one mistake ------------------------------------------------------------------------------

BIG = "9" * 400
ONE: list[tuple[str, str]] = [
    # a value out of its range, or of the wrong type
    ("port = 0", "1: port cannot be 0; write a TCP port from 1 to 65535"),
    ('\nport = "8884"', '2: port cannot be "8884"; write a TCP port from 1'),
    ("port = true", "1: port cannot be true; write a TCP"),
    ("port = [1]", "1: port cannot be [1]; write a TCP"),
    ("rack = 12", '1: rack cannot be 12; write at most 63 letters'),
    ('rack = "a b"', '1: rack cannot be "a b"; write at most 63 letters'),
    ('rack = """\n\n"""', '1: rack cannot be "\\n"; write'),
    ("[timeouts]\nheartbeat_s = nan", "2: timeouts.heartbeat_s cannot be nan; write seconds"),
    ("[timeouts]\nrebuild_delay_s = inf", "2: timeouts.rebuild_delay_s cannot be inf; write"),
    ("[timeouts]\nleg_timeout_s = -1", "2: timeouts.leg_timeout_s cannot be -1; write"),
    (f"[timeouts]\nleg_timeout_s = {BIG}", "2: timeouts.leg_timeout_s cannot be 0x"),
    ("timeouts.heartbeat_s = 'x'", '1: timeouts.heartbeat_s cannot be "x"; write seconds'),
    ("timeouts = 3", "1: timeouts cannot be 3; write a table: [timeouts]"),
    ("[[timeouts]]", "1: timeouts cannot be [{}]; write a table: [timeouts]"),
    ("[port]", "1: port cannot be {}; write a TCP port"),
    ("timeouts = {\nheartbeat_s = 1", "not TOML"),
    ("timeouts = { heartbeat_s = 0 }", "1: timeouts.heartbeat_s cannot be 0; write seconds"),
    ("roles = []", "1: roles cannot be []; write a list"),
    ('roles = "head"', '1: roles cannot be "head"; write a list of'),
    ('roles = ["head", "head"]', '1: roles cannot be ["head", "head"]; write'),
    ('roles = ["head",\n"boss"]', '1: roles cannot have "boss"; write a list of "manager"'),
    ('addresses = [\n"10.0.0.1",\n"host1"\n]', '1: addresses cannot have "host1"; write a list'),
    ('addresses = ["::1",\n"0:0::1"]', '1: addresses cannot be ["::1", "0:0::1"]; write'),
    ('addresses = ["10.0.0.1",\n"0.0.0.0"]', '1: addresses cannot have "0.0.0.0"; write a list of'),
    ('addresses = ["224.0.0.1"]', '1: addresses cannot have "224.0.0.1"; write a list of'),
    ('state_dir = "var"', '1: state_dir cannot be "var"; write an absolute directory'),
    ('log_level = "WARN"', '1: log_level cannot be "WARN"; write "debug", "info", "warning"'),
    ('log_level = "loud"', '1: log_level cannot be "loud"; write "debug"'),
    ('auto_enroll = ["/dev/sd*"]', '1: auto_enroll cannot have "/dev/sd*"; write a list'),
    ('auto_enroll = ["/dev/disk/by-id/"]', '1: auto_enroll cannot have "/dev/disk/by-id/"; write'),
    ('auto_enroll = ["/dev/disk/by-id/../x"]', "1: auto_enroll cannot have"),
    ('auto_enroll = "/dev/disk/by-id/a*"', "write a list of at most 64 patterns"),
    (f"auto_enroll = {['/dev/disk/by-id/a'] * 65}", '1: auto_enroll cannot be ["/dev'),
    ("[rebuild]\nper_disk = 0", "2: rebuild.per_disk cannot be 0; write a number of rebuilds"),
    ('[placement]\nsegment_max = "big"', '2: placement.segment_max cannot be "big"; write a size'),
    ('[placement]\nsegment_max = "1M"', '2: placement.segment_max cannot be "1M"; write a size'),
    (f'[placement]\nsegment_max = "{BIG}"', '2: placement.segment_max cannot be "999'),
    ('[placement]\ndata_encryption = "ssl"', '2: placement.data_encryption cannot be "ssl"'),
    # no such option
    ("# x\nprot = 1", "2: there is no option prot; did you mean port?"),
    ("[timeouts]\nheartbeat = 1", "2: there is no option timeouts.heartbeat; did you mean"),
    ("[timeouts]\nfrob = 1", "2: there is no option timeouts.frob; vastskyd.toml(5) lists"),
    ("[timeout]\nheartbeat_s = 1", "2: there is no option timeout.heartbeat_s; write heartbeat_s"),
    ("[timeout]", "1: there is no option timeout; did you mean timeouts?"),
    ("heartbeat_s = 1", "1: there is no option heartbeat_s; write heartbeat_s below [timeouts]"),
    ("[scrub]\nport = 1", "2: there is no option scrub.port; write port above the first table"),
    ("intervall_h = 1", "1: there is no option intervall_h; did you mean scrub.interval_h?"),
    ('[serve]\nmount_points = ["/etc"]', '2: serve.mount_points cannot be ["/etc"]; write a list'),
    ('[serve]\nmount_points = ["/data/"]', '2: serve.mount_points cannot be ["/data/"]; write'),
    ('[serve]\nunits = ["db"]', '2: serve.units cannot be ["db"]; write a list of at most 256'),
    ("[metrics]\nprot = 1", "2: there is no option metrics.prot; did you mean metrics.port?"),
    ('[xmlrpc]\nalow = ["x"]', "2: there is no option xmlrpc.alow; did you mean xmlrpc.allow?"),
    ('[metrics]\nlisten = ["x"]', '2: metrics.listen cannot be ["x"]; write a list'),
    ('[metrics]\nallow = ["x"]', '2: metrics.allow cannot be ["x"]; write a list of at most 64'),
    ('"timeouts.heartbeat_s" = 1', '1: there is no option "timeouts.heartbeat_s"; did you'),
    ('"a\\nb" = 1', '1: there is no option "a\\nb"; vastskyd.toml(5) lists'),
    # together
    ("[timeouts]\nheartbeat_s = 4", "2: timeouts.heartbeat_s = 4.0 conflicts with"),
    ("[timeouts]\nheartbeat_s = 4\ndead_after_s = 7.5", "3: timeouts.dead_after_s = 7.5 conflicts"),
    ('state_dir = "/run/vastsky/x"', '1: state_dir = "/run/vastsky/x" conflicts with runtime'),
    # not TOML
    ("[scrub]\nstart_hours = [23,\n00]\ninterval_h = 1", "00]; write a list of hours"),
    ("[backup]\nrate_max_kib_s = 20M", "20M; write KiB/s from 128"),
    ("port = 1\nrack = r12\nroles = ['head']", "2: not TOML (Invalid value): rack = r12; write"),
    ("port = 1\nport = 2\n", "2: not TOML (Cannot overwrite a value): port = 2; write"),
    ("port = 1\nrack = [\n\n", "2: not TOML (Invalid value): rack = [;"),
    ("port = 1\nrack = \u201cr12\u201d", "2: not TOML (\u201c is LEFT DOUBLE QUOTATION MARK)"),
    ("port \uff1d 1", "1: not TOML (\uff1d is FULLWIDTH EQUALS SIGN)"),
    (f"port = {'9' * 5000}", "not TOML"),
    (f"port = {'[' * 9999}{']' * 9999}", "nested too deeply"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "said"), ONE, ids=[text[:40] for text, _ in ONE])
def test_mistake_is_reported_with_its_location(tmp_path: Path, text: str, said: str) -> None:
    (line,) = mistakes(written_files(tmp_path, "", mine=text))
    assert line.startswith("vastskyd.toml.d/mine.toml:")
    assert said in line
    assert re.search(r"; \w+", line), "and what is right"


def test_conflict_names_both_files(tmp_path: Path) -> None:
    path = written_files(
        tmp_path, "[timeouts]\nheartbeat_s = 10", more="\n[timeouts]\ndead_after_s = 12"
    )
    (line,) = mistakes(path)
    assert line.startswith(
        "vastskyd.toml.d/more.toml:3: timeouts.dead_after_s = 12.0 conflicts with"
    )
    assert "timeouts.heartbeat_s = 10.0 (vastskyd.toml:2)" in line


def test_drop_in_can_resolve_a_conflict(tmp_path: Path) -> None:
    path = written_files(
        tmp_path, "[timeouts]\nheartbeat_s = 10", more="[timeouts]\ndead_after_s = 30"
    )
    assert load(path).timeouts.dead_after_s == 30


SAVED = {
    "byte-order mark": codecs.BOM_UTF8 + EVERYTHING.encode(),
    "utf-16": EVERYTHING.encode("utf-16"),
    "utf-16, big end first": codecs.BOM_UTF16_BE + EVERYTHING.encode("utf-16-be"),
    "old Mac": EVERYTHING.replace("\n", "\r").encode(),
    "line ends twice Windows'": EVERYTHING.replace("\n", "\r\r\n").encode(),
    "copied from a web page": EVERYTHING.replace(" = ", "\u00a0=\u2003").encode(),
    "copied from a chat": EVERYTHING.replace("port", "\u200bport").encode(),
    "with its fences": f"```toml{EVERYTHING}```\n".encode(),
}


@pytest.mark.parametrize("how", SAVED)
def test_encoding_and_line_endings_do_not_matter(tmp_path: Path, how: str) -> None:
    path = written_files(tmp_path, EVERYTHING)
    wanted = read(path)
    path.write_bytes(SAVED[how])
    assert read(path) == wanted, "and its lines are where they were"


def test_quoted_text_is_unchanged(tmp_path: Path) -> None:
    odd = '"/srv/a\u00a0b\u200bc"'
    path = written_files(tmp_path, f"state_dir\u00a0= {odd}  # \u00a0\n")
    assert load(path).state_dir == odd.strip('"')


def test_not_utf8(tmp_path: Path) -> None:
    path = written_files(tmp_path, "")
    path.write_bytes(b"port = 1\nrack = '\xff'")
    assert mistakes(path) == ["vastskyd.toml:2: byte 0xff is not UTF-8; save the file as UTF-8"]
    path.write_bytes("port = 1".encode("utf-16-le"))
    assert mistakes(path) == [
        "vastskyd.toml: contains NUL bytes, like UTF-16; save the file as UTF-8"
    ]


def test_unreadable_file(tmp_path: Path) -> None:
    path = tmp_path / "vastskyd.toml"
    path.mkdir()
    (tmp_path / "vastskyd.toml.d").write_text("")
    told = mistakes(path)
    assert [line.split(": ")[0] for line in told] == ["vastskyd.toml", "vastskyd.toml.d"]
    assert all("cannot be read: " in line for line in told)


def test_dangling_symlink_as_drop_in(tmp_path: Path) -> None:
    path = written_files(tmp_path, "")
    (tmp_path / "vastskyd.toml.d" / "mine.toml").symlink_to("nowhere")
    assert mistakes(path)[0].startswith("vastskyd.toml.d/mine.toml: cannot be read: No such file")


def test_explicit_file_must_exist(tmp_path: Path) -> None:
    with pytest.raises(InvalidError, match="No such file"):
        load(tmp_path / "mine.toml", needed=True)


# --- all mistakes -----------------------------------------------------------------------------


def test_all_mistakes_of_all_files_are_reported(tmp_path: Path) -> None:
    path = written_files(
        tmp_path,
        'prot = 1\nroles = [\n"boss",\n"head",\n"kid"]\n[timeouts]\nheartbeat_s = 0\n[x.y]\nz = 1',
        a="port = 0\n\n\nrack = 3",
        b="rack =",
        c="[timeouts]\nrebuild_delay_s = -1",
    )
    assert [": ".join(line.split(": ")[:1]) for line in mistakes(path)] == [
        "vastskyd.toml:1", "vastskyd.toml:2", "vastskyd.toml:2", "vastskyd.toml:7",
        "vastskyd.toml:9", "vastskyd.toml.d/a.toml:1", "vastskyd.toml.d/a.toml:4",
        "vastskyd.toml.d/b.toml:1", "vastskyd.toml.d/c.toml:2",
    ]  # fmt: skip


VALID = {key: Config().value_of(key) for key in EFFECTS if key != "roles"}


@given(
    st.lists(st.sampled_from(sorted(VALID)), unique=True), st.sets(st.sampled_from(sorted(VALID)))
)
def test_invalid_settings_are_reported_and_valid_ones_kept(order: list[str], bad: set[str]) -> None:
    lines = [f"{key} = {written((WRONG if key in bad else VALID)[key])}" for key in order]
    found = list(check_text(Path("x"), "\n".join(lines)))
    assert {each.key: each.place.line for each in found} == {
        key: number for number, key in enumerate(order, 1)
    }
    assert {each.key for each in found if isinstance(each, Setting)} == set(order) - bad


@given(st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3)
    | st.dictionaries(st.sampled_from([*sorted(ALLOWED_VALUES), "x", ""]), inner, max_size=3),
))  # fmt: skip
def test_no_value_crashes_the_check(value: Any) -> None:
    for key in ALLOWED_VALUES:
        text = f"{key} = {written(value)}"
        for found in check_text(Path("x"), text):
            if not isinstance(found, Setting):
                assert re.fullmatch(r"x:1: .+; .+", str(found)), text


# --- the tables of settings -------------------------------------------------------------------


def test_every_option_has_its_hint_and_its_effect() -> None:
    assert set(keys()) == set(EFFECTS)
    assert set(CHECKS) <= set(EFFECTS)
    assert all(ALLOWED_VALUES[table] == f"a table: [{table}]" for table in TABLES)


def test_defaults_do_not_conflict() -> None:
    assert not list(conflicts(Config()))


def test_the_shipped_example_is_the_defaults() -> None:
    assert load(EXAMPLE) == Config()


def test_the_shipped_example_documents_every_option_with_its_default(tmp_path: Path) -> None:
    path = tmp_path / "vastskyd.toml"
    path.write_text(re.sub(r"^#(?=\w+ = )", "", EXAMPLE.read_text(), flags=re.MULTILINE))
    reading = read(path)
    assert not reading.mistakes
    assert set(reading.origins) == set(EFFECTS)
    shown_as_examples = {
        "roles",
        "addresses",
        "auto_enroll",
        "xmlrpc.listen",
        "xmlrpc.allow",
        "metrics.listen",
        "serve.units",
        "serve.mount_points",
    }
    for key in set(EFFECTS) - shown_as_examples:
        assert reading.config.value_of(key) == Config().value_of(key), key


# --- vastskyd --check-config ------------------------------------------------------------------


def check_config(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "vastskyd", "--check-config", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def test_check_config_prints_file_and_line(tmp_path: Path) -> None:
    path = written_files(tmp_path, "prot = 1\nport = 0")
    done = check_config("--config", path)
    assert done.returncode == 2
    assert not done.stdout
    for number, line in enumerate(done.stderr.splitlines(), 1):
        assert line.startswith(f"{path}:{number}: ")
    path.write_text("port = 1")
    done = check_config("--config", path)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")
    assert check_config("--config", tmp_path / "none.toml").returncode == 2


@pytest.mark.parametrize("name", ["nas, local", "/mnt/nas", "nas ", "*", ""])
def test_an_impossible_target_name_is_accepted_with_a_warning(tmp_path: Path, name: str) -> None:
    path = written_files(tmp_path, f'[backup]\nunlimited_targets = ["unknown", "{name}"]')
    warnings: list[str] = []
    assert load(path, warn=warnings.append).backup.unlimited_targets == ("unknown", name)
    (warning,) = warnings
    assert warning.startswith(f'{path}:2: "{name}" in backup.unlimited_targets is not a name')


@pytest.mark.parametrize("allow", ["", 'allow = ["127.0.0.1/32"]'])
def test_xmlrpc_admits_nobody_by_default_but_vastskyd_starts(tmp_path: Path, allow: str) -> None:
    path = written_files(tmp_path, f'[xmlrpc]\nlisten = ["127.0.0.1"]\n{allow}')
    warnings: list[str] = []
    assert bool(load(path, warn=warnings.append).xmlrpc.allow) == bool(allow)
    assert ["without xmlrpc.allow" in each for each in warnings] == [True] * (not allow)


def test_check_config_prints_warnings_on_standard_output(tmp_path: Path) -> None:
    path = written_files(tmp_path, 'backup.unlimited_targets = ["/mnt/nas"]')
    done = check_config("--config", path)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.startswith(f"warning: {path}:1: ")
