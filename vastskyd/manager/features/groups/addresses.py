"""Refuses a follower's floating address at which the main volume's units could not answer."""

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.groups.members import members_of
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError


def check_addresses(records: ClusterState, old: Volume, new: Volume) -> None:
    """Without `host_network`, each address is alone in a network namespace."""
    if (old.follows, _network(old)) == (new.follows, _network(new)):
        return
    main, *followers = members_of(records, new)
    addressed = [each for each in followers if _network(each)[0]]
    for each in (*addressed, main) if addressed else ():
        address, is_in_host = _network(each)
        if address and not is_in_host:
            raise ConflictError(
                f"volume {each.name} needs --host-network, because the units of {main.name} could"
                f" not answer at the address of its follower {addressed[0].name} otherwise",
                hint=f"add it to `vastskyctl volume serve {each.name} --mount`",
            )


def _network(volume: Volume) -> tuple[str, bool]:
    serving = volume.serving
    return ("", False) if serving is None else (serving.address, serving.host_network)
