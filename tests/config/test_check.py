"""Checks that generated files are read as written, and that all their mistakes are reported."""

import tomllib
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.config.settings_fixtures import WRONG, mistakes, written_files
from vastskyd.config.check import Mistake, Setting, check_text
from vastskyd.config.files import read
from vastskyd.config.pasted import plain
from vastskyd.config.settings import EFFECTS, TABLES
from vastskyd.config.toml_format import written
from vastskyd.config.view import view

VALUES: dict[str, object] = {
    "state_dir": "/srv/state", "runtime_dir": "/run/other", "roles": ["storage", "head"],
    "addresses": ["10.0.1.7", "fd00::7"], "port": 99, "rack": "r12", "log_level": "debug",
    "auto_enroll": ["/dev/disk/by-id/nvme-A*"], "timeouts.leg_timeout_s": 7.0,
    "timeouts.heartbeat_s": 1.5, "timeouts.dead_after_s": 9.0, "timeouts.rebuild_delay_s": 0.0,
    "timeouts.failover_delay_s": 1.0, "rebuild.per_disk": 2, "rebuild.rate_min_kib_s": 0,
    "rebuild.rate_max_kib_s": 4096, "scrub.interval_h": 0, "smart.interval_s": 60.0,
    "smart.reallocated": 0, "smart.pending": 2, "smart.media_errors": 3, "smart.wear_percent": 80,
    "smart.temperature_c": 70, "smart.forget_d": 7, "placement.segment_max": "1.5T",
    "placement.data_encryption": "none",
}  # fmt: skip
SPOILT: dict[str, Callable[[str, str, str], str]] = {
    "range": lambda key, name, _: f"{name} = {written(WRONG[key])}",
    "type": lambda _, name, __: f"{name} = true",
    "key": lambda _, name, value: f"{name}x = {value}",
}


@dataclass
class Written:
    """The lines of a file, the valid settings with their lines, and the lines with a mistake."""

    lines: list[str] = field(default_factory=list)
    settings: dict[str, tuple[object, int]] = field(default_factory=dict)
    wrong: list[int] = field(default_factory=list)


def put(file: Written, draw: st.DrawFn, key: str, name: str, spoil: bool) -> None:
    """Adds a setting, perhaps below a comment, perhaps with a mistake."""
    file.lines += draw(st.sampled_from([[], [""], ["# port = 0", " \t"]]))
    value = written(VALUES[key])
    if spoil and draw(st.integers(0, 2)) == 0:
        file.lines.append(draw(st.sampled_from(list(SPOILT.values())))(key, name, value))
        file.wrong.append(len(file.lines))
    else:
        file.lines.append(f"{name} = {value}" + draw(st.sampled_from(["", " # [x"])))
        file.settings[key] = (VALUES[key], len(file.lines))


@st.composite
def files(draw: st.DrawFn, spoil: bool) -> tuple[Written, ...]:
    """Puts each setting into one of three files or none, with table headers or dotted keys."""
    made = tuple(Written() for _ in range(3))
    file_of = {key: draw(st.integers(-1, 2)) for key in VALUES}
    for number, file in enumerate(made):
        headed = []
        for table in draw(st.permutations(["", *sorted(TABLES)])):
            keys = [k for k in VALUES if k.rpartition(".")[0] == table and file_of[k] == number]
            if table and draw(st.booleans()):
                headed.append((table, keys))
                continue
            for key in keys:
                put(file, draw, key, key, spoil)
        for table, keys in headed:
            file.lines.append(f"[{table}]")
            for key in keys:
                put(file, draw, key, key.rpartition(".")[2], spoil)
    return made


def saved(directory: Path, made: tuple[Written, ...], ends: str = "\n") -> tuple[Path, ...]:
    drop_ins = directory / "vastskyd.toml.d"
    drop_ins.mkdir()
    paths = (directory / "vastskyd.toml", drop_ins / "a.toml", drop_ins / "b.toml")
    for path, file in zip(paths, made, strict=True):
        path.write_bytes(ends.join((*file.lines, "")).encode())
    return paths


@given(made=files(spoil=True), ends=st.sampled_from(["\n", "\r\n"]))
def test_every_wrong_setting_is_reported_and_no_other(made: tuple[Written, ...], ends: str) -> None:
    with TemporaryDirectory() as directory:
        paths = saved(Path(directory), made, ends)
        reported = [(each.place.file, each.place.line) for each in read(paths[0]).mistakes]
    assert reported == [
        (path, line) for path, file in zip(paths, made, strict=True) for line in file.wrong
    ]


@given(made=files(spoil=False))
def test_the_view_shows_each_value_and_where_it_was_set(made: tuple[Written, ...]) -> None:
    with TemporaryDirectory() as directory:
        paths = saved(Path(directory), made)
        reading = read(paths[0])
    assert not reading.mistakes
    shown = view(reading)
    assert shown.files == tuple(map(str, paths))
    expected = {
        key: (str(path), value, line)
        for path, file in zip(paths, made, strict=True)
        for key, (value, line) in file.settings.items()
    }
    assert [each.key for each in shown.settings] == list(EFFECTS)
    for each in shown.settings:
        value = list(each.value) if isinstance(each.value, tuple) else each.value
        if each.key in expected:
            assert (each.file, value, each.line) == expected[each.key]
        else:
            assert (each.file, each.line, each.value) == ("", 0, each.default)
        assert reading.config.value_of(each.key) == each.value


FRAGMENTS = st.sampled_from(
    ["a", "b", ".", "=", " = ", "1", '"', "'", '"""', "'''", "\\", "[", "]", "[[", "]]", "{", "}",
     ",", "\n", "\r\n", "#", "a=1\n", "b=[", "[a]\n", "[[b]]\n", "1979-05-27 07:32:00", " ", "é",
     "port", "timeouts", "0", "\ufeff"]
)  # fmt: skip


@given(st.lists(FRAGMENTS, max_size=20).map("".join))
def test_every_text_is_read_or_has_a_mistake(text: str) -> None:
    found = tuple(check_text(Path("x"), text))
    try:
        tomllib.loads(plain(text))
    except ValueError:
        (mistake,) = found
        assert isinstance(mistake, Mistake)
    last = text.count("\n") + 1
    assert all(1 <= each.place.line <= last for each in found)


NOTATIONS = """\
# [not] = "a table"
rack = \"\"\"
port = 3
[d] \"\"\\\"\"\" and \"\" \"\"\"
addresses = [  # x = 1
  "]",

  ["x"],
]
a.b . "c d" = { i = 1, j.k = '''
log_level = 4 ''' }

 [ timeouts ]
"heartbeat_s" = 0
 [scrub]
'interval_h' = -1
[[t]]
u = inf
[t.v]
w = 0x1F
"""


def test_the_line_of_a_setting_in_any_notation() -> None:
    found = check_text(Path("x"), NOTATIONS)
    assert {(each.key, each.place.line) for each in found} == {
        ("rack", 2), ("addresses", 5), ('a.b."c d".i', 10), ('a.b."c d".j.k', 10),
        ("timeouts.heartbeat_s", 14), ("scrub.interval_h", 16), ("t", 17),
    }  # fmt: skip


# --- examples -----------------------------------------------------------------------------------

SEVERAL: list[tuple[str, tuple[str, ...]]] = [
    ("[timeout]\nheartbeat_s = 0\nx = 1", (
        "2: there is no option timeout.heartbeat_s; write heartbeat_s below [timeouts] (seconds",
        "3: there is no option timeout.x; vastskyd.toml(5) lists all options",
    )),
    ('roles = ["boss",\n"head", "kid"]\nport = 0', (
        '1: roles cannot have "boss"', '1: roles cannot have "kid"', "3: port cannot be 0",
    )),
    ("timeouts.leg_timeout_s = 0\nport = 0\ntimeouts.rebuild_delay_s = -1", (
        "1: timeouts.leg", "2: port", "3: timeouts.rebuild",
    )),
    ("prot = 1\n[timeouts]\nheartbeat_s = 50", (
        "1: there is no option prot", "3: timeouts.heartbeat_s = 50.0 conflicts with",
    )),
    ("rack = r12\nport = 0\nrack r", ("1: not TOML (Invalid value): rack = r12; write",)),
]  # fmt: skip


@pytest.mark.parametrize(("text", "starts"), SEVERAL, ids=[text[:30] for text, _ in SEVERAL])
def test_several_mistakes(tmp_path: Path, text: str, starts: tuple[str, ...]) -> None:
    reported = mistakes(written_files(tmp_path, text))
    assert len(reported) == len(starts), reported
    for line, start in zip(reported, starts, strict=True):
        assert line.startswith(f"vastskyd.toml:{start}")


@pytest.mark.parametrize("depth", [100, 200, 300, 400, 480, 500])
def test_a_deeply_nested_list(tmp_path: Path, depth: int) -> None:
    reported = mistakes(written_files(tmp_path, f"port = {'[' * depth}{']' * depth}"))
    assert [line.split(" ")[0] for line in reported] == ["vastskyd.toml:1:"]


@pytest.mark.parametrize(
    "text",
    [
        "timeouts.heartbeat_s 50\ntimeouts.dead_after_s = 9",
        "[timeouts]\nheartbeat_s = 50\ndead_after = 200",
        "[timeout]\ndead_after_s = 200\n[timeouts]\nheartbeat_s = 50",
    ],
)
def test_no_conflict_is_reported_with_an_unknown_value(tmp_path: Path, text: str) -> None:
    (line,) = mistakes(written_files(tmp_path, text))
    assert "conflicts" not in line


def test_missing_or_irregular_file(tmp_path: Path) -> None:
    path = written_files(tmp_path, "port = 0")
    drop_ins = tmp_path / "vastskyd.toml.d"
    (drop_ins / "a.toml").symlink_to("/dev/zero")
    (drop_ins / "b.toml").write_text("#" * 200_000)
    (drop_ins / "c.toml").symlink_to("c.toml")
    reported = mistakes(path)
    assert [line.split(": ")[0] for line in reported] == [
        "vastskyd.toml:1", *(f"vastskyd.toml.d/{name}.toml" for name in "abc"),
    ]  # fmt: skip
    assert "larger than 128 KiB" in reported[2]


def test_dangling_symlink_as_main_file(tmp_path: Path) -> None:
    path = tmp_path / "vastskyd.toml"
    path.symlink_to("nowhere")
    assert "No such file" in mistakes(path)[0]


def test_a_file_may_have_any_name(tmp_path: Path) -> None:
    path = written_files(tmp_path, "")
    drop_in = Path(str(tmp_path / "vastskyd.toml.d") + "/a\udcff.toml")
    drop_in.write_text("port = 9")
    shown = view(read(path))
    name = f"{path}.d/a\N{REPLACEMENT CHARACTER}.toml"
    assert shown.files[1] == name
    assert [each.file for each in shown.settings if each.key == "port"] == [name]


def test_long_multiline_value_is_refused_quickly() -> None:
    text = "port = 9\naddresses = [\n" + "[],\n" * 20_000 + "]\nrack = 7\n"
    found = list(check_text(Path("vastskyd.toml"), text))
    assert isinstance(found[0], Setting)
    assert {each.key for each in found} == {"port", "addresses", "rack"}
