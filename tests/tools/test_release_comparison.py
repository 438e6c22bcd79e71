"""The comparison with the previous release covers all commands, and accepts only listed changes."""

import click

from tests.samples import sample
from tools.releases.compare import Accepted, Command, commands, problems
from tools.releases.history import ROOT
from tools.releases.samples.interfaces import all_commands
from vastskyd.cli.main import main
from vastskyd.model.protocol.previous_release import RELEASE

# These need a real host or real traffic.
NOT_COMPARED = {
    "backup extract", "cluster backup", "cluster key create", "cluster key load", "cluster restore",
    "config show", "join", "objects locate", "objects top", "report", "top", "volume changes",
    "volume export", "volume import", "volume leave", "volume take",
}  # fmt: skip


def test_every_released_command_is_compared() -> None:
    released = sample(RELEASE, "offered")["commands"]
    lines = [f"vastskyctl {each.line} " for each in commands()]
    missing = {
        name.removeprefix("vastskyctl ")
        for name, command in all_commands(main, "vastskyctl").items()
        if name in released and not isinstance(command, click.Group)
        if not any(line.startswith(f"{name} ") for line in lines)
    }
    assert missing == NOT_COMPARED


def test_accepted_changes_are_in_the_changelog() -> None:
    changelog = " ".join((ROOT / "packaging/debian/changelog").read_text().split())
    for _, subject, wrong_result in (e for each in commands() for e in each.accepted):
        assert wrong_result, subject
        later_releases, _ = changelog.split(f"vastskyd ({RELEASE})")
        assert subject in later_releases


def test_only_incompatible_differences_are_reported() -> None:
    old = {"changed": True, "jobs": [{"id": "a" * 16}], "message": "x"}

    def found(*accepted: Accepted, status: int = 0, **members: object) -> list[str]:
        results = {"exit": 0, "json": old}, {"exit": status, "json": old | members}
        return [each.split()[1] for each in problems(Command("c", [*accepted]), *results)]

    assert not found(added=1, message="y", jobs=[{"id": "b" * 16}])
    assert found(changed=False) == found(changed=1) == [".changed"]
    assert found(jobs=[{}]) == found(jobs=[{"id": ""}]) == [".jobs.id"]
    assert found(jobs=[], message=None) == [".jobs", ".message"]
    assert not found(Accepted("exit", ""), status=4)
    assert found(status=4) == ["exit"]
    assert found(Accepted("exit", "")) == ["exit"]


def test_a_quiet_command_must_stay_quiet() -> None:
    for stream in ("stderr", "text-stderr"):
        quiet, loud = ({"exit": 0, stream: text} for text in ("", "changed"))
        assert any(problems(Command("c", []), quiet, loud))
        assert not any(problems(Command("c", []), loud, quiet))
