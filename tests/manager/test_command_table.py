"""Every change request has exactly one command, and the table has no others."""

from collections import Counter

from vastskyd.manager.commands.table import commands
from vastskyd.manager.features.table import EXTENSIONS
from vastskyd.model.api.requests import ChangeRequest, SetCluster, SetVolume
from vastskyd.simulator.cluster import OpenIssuer


def leaves(base: type) -> set[type]:
    """Returns the subclasses that are not bases themselves."""
    below = [each for each in base.__subclasses__() if each.__module__.startswith("vastskyd.")]
    return set().union(*map(leaves, below)) or {base}


def test_every_change_request_has_a_command() -> None:
    composed = [SetVolume, SetCluster]  # they run the commands of their parts
    tables = (commands(OpenIssuer()), composed, *(each.commands for each in EXTENSIONS))
    assert Counter(each for table in tables for each in table) == Counter(leaves(ChangeRequest))
