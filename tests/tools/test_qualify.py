"""The release run covers what it claims to cover, and reports every failure."""

import re
from collections import Counter
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.contract.suite_fixtures import SUITES
from tests.sim.pair.storm import Mode
from tests.tiers import regression_seeds
from tools.lab import template
from tools.lab.host import LabError
from tools.mutants.table import MUTANTS
from tools.qualify import host_plan, plan
from tools.qualify.__main__ import changed_since_release, matching, print_selection
from tools.qualify.scenarios import FEATURES
from tools.qualify.scheduler import Job, run_jobs
from tools.qualify.shares import SHARES, file_of, needs_of, uses_shared_cluster
from tools.releases import history
from vastskyd import __version__
from vastskyd.manager.derived.versions import release_order

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="module")
def inventory():
    """Collecting takes too long, so each function gets the cases that are named for its file."""
    scenarios = (ROOT / "tools/qualify/scenarios.py").read_text()
    return {
        f"{path.relative_to(ROOT)}::{name}{case}": ["lab"]
        for path in sorted(ROOT.glob("tests/**/test_*_lab.py"))
        for name in re.findall(r"^def (test_\w+)", path.read_text(), re.M)
        for case in re.findall(rf"/{path.name}[:\w]*(\[.+\])", scenarios) or [""]
    }


def test_a_scenario_can_name_one_case():
    file = "tests/cluster/test_a_lab.py"
    tests = [f"{file}::{each}" for each in ("test_x[0]", "test_x[10]", "test_y[0]", "test_z")]
    inventory = dict.fromkeys(tests, ())
    assert plan.select(inventory, "test_a_lab.py") == tests
    assert plan.select(inventory, "test_a_lab.py[0]") == tests[::2]
    assert plan.select(inventory, "test_a_lab.py::test_x[0]") == tests[:1]
    with pytest.raises(LookupError):
        plan.select(inventory, "test_a_lab.py[1]")


def test_every_feature_of_the_readme_has_scenarios(inventory):
    section = (ROOT / "README.md").read_text().partition("## Features")[2].partition("\n## ")[0]
    lines = re.findall(r"^- (.*)", section, re.M)
    for line, (feature, scenarios) in zip(lines, FEATURES.items(), strict=True):
        assert feature in line
        assert [plan.select(inventory, each) for each in scenarios]


@pytest.mark.parametrize(
    ("name", "least_cores"),
    [
        ("fencing", plan.QEMU_CORES),  # these choose QEMU for their heads
        ("fenced-users", plan.QEMU_CORES),
        ("readme-recent-reversions", plan.QEMU_CORES),
        ("silent-heads", 2),
        ("stock-services", 2),
        ("groups", 0),
        ("fence-agents", 0),
    ],
)
def test_every_run_has_the_job_with_enough_cores(inventory, name, least_cores):
    jobs = plan.guest_jobs(inventory, plan.fixed_tests(inventory), has_uml=True)
    (job,) = (each for each in jobs if each.name == f"{name}@uml")
    assert job.cores >= least_cores


def test_upgrades_start_from_the_previous_release():
    changelog = (ROOT / "packaging/debian/changelog").read_text()
    versions = sorted(re.findall(r"^vastskyd \((.+?)\)", changelog, re.M), key=release_order)
    assert [plan.RELEASE, __version__] == versions[-2:]


def test_each_run_storms_a_pair_in_every_mode_with_new_seeds():
    runs = Counter()
    for job in (*host_plan.pair_jobs(7), *host_plan.pair_jobs(8)):
        mode, first, count = job.command[-3:]
        runs.update((Mode(mode), int(first) + each) for each in range(int(count)))
    assert {mode for mode, _ in runs} == set(Mode)
    assert set(runs.values()) == {1}


def test_the_tests_that_start_restic_are_repeated_with_the_newest():
    needs = needs_of(Mock(iter_markers=list, fixturenames=["program_environment"]))
    job = host_plan.newest_restic_job({"test_with": needs, "test_without": []})
    assert [word for word in job.command if word.startswith("test_")] == ["test_with"]
    assert job.environment == {"VASTSKY_RESTIC": "newest"}


def cases(function, count, *markers):
    return {f"tests/{function}[{number}]": markers for number in range(count)}


def test_each_seed_selects_a_case_of_each_function_in_turn():
    first, second = cases("sim/a.py::test", 3, "long"), cases("sim/b.py::test", 1, "long")
    runs = [host_plan.long_tests(first | second, seed).keys() for seed in (7, 8, 9)]
    assert all(run & first.keys() and run & second.keys() for run in runs)
    assert set().union(*runs) == (first | second).keys()


def test_variants_of_a_default_case_rotate_and_regression_seeds_do_not():
    tests = cases("sim/a.py::test", 50, "long")
    default, found, *variants = tests
    tests |= {default: [], found: [mark.name for mark in regression_seeds(1)[0].marks]}
    runs = Counter(t for seed in range(7, 7 + SHARES) for t in host_plan.long_tests(tests, seed))
    assert runs == {found: SHARES, **dict.fromkeys(variants, 1)}


def test_guest_tests_and_cells_are_left_to_their_own_jobs():
    tests = cases("a.py::test", 1, "long", "lab") | cases("sim/test_cross.py::test_cell", 1, "long")
    assert not host_plan.long_tests(tests, 7)


def test_fixtures_do_not_count_as_markers():
    test = "tests/peers/test_a.py::test"
    needs = needs_of(Mock(iter_markers=lambda: [pytest.mark.long], fixturenames=["lab", "rows"]))
    assert test in host_plan.long_tests({test: needs}, 7)
    assert plan.guest_jobs({test: needs}, [test], has_uml=True)[0].name == "fault-matrix@uml"


def test_changed_mutants_always_run_and_the_others_rotate():
    changed = {MUTANTS[0]: "changed code"}
    runs = Counter(m for seed in range(SHARES) for m in host_plan.mutants(MUTANTS, changed, seed))
    assert runs == {mutant: SHARES if mutant in changed else 1 for mutant in MUTANTS}
    assert host_plan.mutants(MUTANTS, changed, 7)[MUTANTS[0]] == "changed code"


def test_without_history_each_mutant_runs_in_one_job(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(history, "ROOT", tmp_path)
    monkeypatch.setattr(history, "CACHE", tmp_path)
    jobs = host_plan.mutant_jobs(host_plan.mutants(MUTANTS, changed_since_release(), 7))
    assert "all mutants count as changed" in capsys.readouterr().out
    runs = [(w, "--lab" in job.command) for job in jobs for w in job.command if "--only=" in w]
    assert sorted(runs) == sorted((f"--only={mutant.name}", mutant.lab) for mutant in MUTANTS)


def test_a_share_is_spread_over_jobs_that_do_not_depend_on_other_tests():
    tests = cases("sim/a.py::test", 100 * SHARES, "long") | cases("a.py::test", 1, "long")
    chosen = host_plan.long_tests(tests, 7)
    jobs = host_plan.long_jobs(chosen)
    assert len(jobs) == host_plan.SIMULATION_PARTS + 1
    for test, reason in chosen.items():
        (alone,) = host_plan.long_jobs({test: reason})
        assert [job.name for job in jobs if test in job.command] == [alone.name]


def test_list_gives_the_reason_for_each_test(capsys):
    tests = cases("a.py::test", 1, "long") | cases("b.py::test", 1, "long", "regression")
    print_selection(host_plan.long_jobs(host_plan.long_tests(tests, 7)), in_full=True)
    assert capsys.readouterr().out.splitlines() == [
        "job long-others: one case of its function (1), regression seed (1)",
        "    tests/a.py::test[0] (one case of its function)",
        "    tests/b.py::test[0] (regression seed)",
    ]


def test_successive_seeds_cover_all_guest_tests(inventory):
    shares = [plan.rotating_tests(inventory, seed) for seed in range(7, 7 + SHARES)]
    counts = Counter(test for share in shares for test in share)
    assert set(counts.values()) == {1}
    assert counts.keys() | plan.fixed_tests(inventory) == inventory.keys()
    for share in shares:
        files = {file_of(test) for test in share if not uses_shared_cluster(test)}
        assert {test for test in inventory if file_of(test) in files} <= set(share)


@pytest.mark.parametrize(
    ("test", "markers", "with_uml", "without"),
    [
        ("tests/cluster/test_a_lab.py::test", [], "uml", "stable"),
        ("tests/cluster/test_a_lab.py::test", ["qemu"], "stable", "stable"),
        ("tests/smoke/test_a_lab.py::test", ["smoke"], "stable uml", "stable backports"),
        ("tests/contract/test_a.py::test[md]", [], "stable uml", "stable backports"),
    ],
)
def test_kernels_follow_the_needs_of_a_test(test, markers, with_uml, without):
    for has_uml, expected in ((True, with_uml), (False, without)):
        jobs = plan.guest_jobs({test: markers}, [test], has_uml)
        assert {job.environment["VASTSKY_LAB_KERNEL"] for job in jobs} == set(expected.split())


def test_two_successive_seeds_run_all_contracts_on_the_stable_kernel():
    stable = {f"contract-{suite}@stable" for suite in SUITES}
    jobs = [Job(name, ["true"], 1) for name in (*stable, "contract-md@uml", "smoke@stable")]
    first, second = (set(plan.postponed_contracts(jobs, seed)) for seed in (7, 8))
    assert first | second == stable
    assert not first & second


def test_fallback_to_qemu_is_reported(monkeypatch):
    def build(memory_mib, packages, kernel):
        if kernel == "uml":
            raise LabError("Release file is expired")
        return kernel

    said = []
    monkeypatch.setattr(template, "_ensure_template", build)
    monkeypatch.setattr(template, "uml_is_usable", template.uml_is_usable.__wrapped__)
    for check in ("check_machine", "require_host"):
        monkeypatch.setattr(template, check, lambda: None)
    monkeypatch.setattr(template, "say", said.append)
    assert template.ensure_template(kernel="uml") == "stable"
    assert said[0].endswith("run on QEMU: Release file is expired")


def test_failed_job_runs_once_and_stops_no_other(tmp_path):
    jobs = [
        Job(str(status), ["sh", "-c", f"echo {status} >>{tmp_path}/runs; exit {status}"], cores=3)
        for status in (1, 0)
    ]
    assert [each.passed for each in run_jobs(jobs, 2, tmp_path)] == [False, True]
    assert (tmp_path / "runs").read_text() == "1\n0\n"


def test_job_that_hangs_fails(tmp_path):
    (outcome,) = run_jobs([Job("hangs", ["sleep", "600"], 1)], 2, tmp_path, limit_s=0)
    assert not outcome.passed


def test_jobs_that_start_first_displace_no_other():
    jobs = [Job(name, ["true"], 1) for name in ("default", "site@uml", "smoke@stable")]
    assert matching(jobs, ["smoke*", "s*", "*"]) == jobs[::-1]
    with pytest.raises(SystemExit, match="no job matches site; choose from: default site@uml"):
        matching(jobs, ["site", "*"])


def test_jobs_that_would_starve_each_other_do_not_fit_on_two_cores():
    site = "tests/cluster/apart/test_site_lab.py::test_leader_loses_power"
    contracts = [f"{plan.CONTRACTS}test_on_real_kernel.py::test[{area}]" for area in SUITES]
    inventory = dict.fromkeys([site, *contracts], ())
    cores = {job.name: job.cores for job in plan.guest_jobs(inventory, inventory, has_uml=True)}
    for area, guests in SUITES.items():
        assert cores[f"contract-{area}@stable"] + cores["site@uml"] > 2
        assert (cores[f"contract-{area}@stable"] + plan.UML_CORES > 2) == (len(guests) > 2)
