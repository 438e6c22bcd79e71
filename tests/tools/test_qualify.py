"""The release run covers what it claims to cover, and reports every failure."""

import re
from collections import Counter
from pathlib import Path

import pytest

from tests.contract.suite_fixtures import SUITES
from tools.lab import template
from tools.lab.host import LabError
from tools.qualify import plan
from tools.qualify.__main__ import matching
from tools.qualify.scenarios import FEATURES
from tools.qualify.scheduler import Job, run_jobs
from tools.qualify.shares import SHARES, file_of, in_share, uses_shared_cluster

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture(scope="module")
def inventory():
    return {
        f"{path.relative_to(ROOT)}::{name}": ["lab"]
        for path in sorted(ROOT.glob("tests/**/test_*_lab.py"))
        for name in re.findall(r"^def (test_\w+)", path.read_text(), re.M)
    }


def test_every_feature_of_the_readme_has_scenarios(inventory):
    section = (ROOT / "README.md").read_text().partition("## Features")[2].partition("\n## ")[0]
    lines = re.findall(r"^- (.*)", section, re.M)
    for line, (feature, scenarios) in zip(lines, FEATURES.items(), strict=True):
        assert feature in line
        assert [plan.select(inventory, each) for each in scenarios]


def test_successive_seeds_select_each_host_test_once():
    for name in map(str, range(50)):
        assert sum(in_share(name, seed) for seed in range(1000, 1000 + SHARES)) == 1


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
