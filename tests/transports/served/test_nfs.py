"""A share's export table. tests/cluster/test_shares_lab.py gives it to the real server."""

import pytest

from tests.transports.served.smb_fixtures import INJECTIONS, shared
from vastskyd.model.cluster.serving import NfsNetwork
from vastskyd.model.errors import InvalidError
from vastskyd.transports.served.nfs import exports


def test_the_most_specific_network_comes_first() -> None:
    networks = (
        NfsNetwork("192.0.2.0/24", read_only=True),
        NfsNetwork("192.0.2.7/32", root_squash=False),
        NfsNetwork("2001:db8::/64"),
    )
    common = "sync,fsid=0,no_subtree_check,sec=sys"
    assert exports(shared(nfs=networks)).split() == [
        "/srv/vastsky/docs/files",
        f"2001:db8::/64(rw,root_squash,{common})",
        f"192.0.2.7/32(rw,no_root_squash,{common})",
        f"192.0.2.0/24(ro,root_squash,{common})",
    ]


def test_the_network_of_all_ipv4_clients_has_a_netmask() -> None:
    networks = (NfsNetwork("0.0.0.0/0"), NfsNetwork("10.0.0.0/8"))
    clients = exports(shared(nfs=networks)).split()[1:]
    assert [each.partition("(")[0] for each in clients] == ["10.0.0.0/8", "0.0.0.0/0.0.0.0"]


def test_nothing_is_exported_without_a_network() -> None:
    assert exports(shared()) == ""


@pytest.mark.parametrize(
    "text", [*INJECTIONS, "*", "192.0.2.0/24 *", "192.0.2.0/24(rw)", "fe80::%a *(rw)/64"]
)
def test_special_characters_are_refused(text: str) -> None:
    for volume in (shared(nfs=(NfsNetwork(text),)), shared(name=text)):
        with pytest.raises(InvalidError):
            exports(volume)
