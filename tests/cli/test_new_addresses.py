"""A person confirms an address for which another machine answers, and a script is not asked."""

import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import SERVED, FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.errors import AddressInUseError, ConflictError

SERVE = ("volume", "serve", "data", "--address", "192.0.2.10/24")
IN_USE = "192.0.2.10 is in use"


def refusing(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, error: Exception) -> list[bool]:
    """Returns a list that receives `force_address` of each request."""
    checks, forward = [], cluster.forward

    async def answer(request, *arguments, **options):
        if not isinstance(request, requests.ServeVolume):
            return await forward(request, *arguments, **options)
        checks.append(request.force_address)
        if not request.force_address:
            raise error
        return SERVED

    monkeypatch.setattr(cluster, "forward", answer)
    return checks


@pytest.fixture
def terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.cli.new_addresses.interactive", lambda: True)


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize(("typed", "expected"), [("y\n", [False, True]), ("\n", [False])])
def test_a_person_is_asked(run: Run, cluster: FakeCluster, monkeypatch, typed, expected) -> None:
    checks = refusing(cluster, monkeypatch, AddressInUseError(IN_USE, hint="choose another"))
    done = run(*SERVE, typed=typed)
    assert f"{IN_USE}\nhint: choose another\nUse the address anyway?" in done.stderr
    assert checks == expected
    assert (done.exit_code == 0) == (typed == "y\n")


@pytest.mark.usefixtures("terminal")
def test_a_person_is_asked_during_an_upgrade(run: Run, cluster: FakeCluster, monkeypatch) -> None:
    forward = cluster.forward

    async def answer(request, *arguments, **options):
        if not isinstance(request, requests.ServeVolume):
            return await forward(request, *arguments, **options)
        if request.force_address:
            raise ConflictError("the option 'force_address' is new")
        if request.check_address:
            raise AddressInUseError(IN_USE)
        return SERVED

    monkeypatch.setattr(cluster, "forward", answer)
    assert run(*SERVE, typed="\n").exit_code != 0
    assert run(*SERVE, typed="y\n").exit_code == 0


def test_a_script_needs_the_option(run: Run, cluster: FakeCluster, monkeypatch) -> None:
    checks = refusing(cluster, monkeypatch, AddressInUseError(IN_USE))
    assert run(*SERVE).exit_code == 4
    assert run(*SERVE, "--force-address").exit_code == 0
    assert checks == [False, True]
