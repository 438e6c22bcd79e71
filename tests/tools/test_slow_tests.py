"""The list of the slow tests."""

from tools.slow_tests import ROOT, SLOW_TESTS, slow_tests


def test_each_file_keeps_its_fastest_test_in_the_first_stage():
    seconds = {"a.py::x": 9, "a.py::y": 3, "b.py::x": 0.1, "b.py::y": 0.2, "b.py::z[1]": 2}
    assert slow_tests(seconds) == ["a.py::x", "b.py::z[1]"]


def test_listed_tests_exist():
    listed = {tuple(t.partition("[")[0].split("::")) for t in SLOW_TESTS.read_text().splitlines()}
    assert [each for each in listed if each[1] not in (ROOT / each[0]).read_text()] == []
