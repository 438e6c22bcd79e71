"""Tests that share settings cannot carry syntax into configuration files, and the NT hash."""

import ipaddress
import string
from contextlib import suppress

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from vastskyd.model.cluster import shares
from vastskyd.model.cluster.serving import NfsNetwork, Share, ShareUser
from vastskyd.model.errors import InvalidError
from vastskyd.model.nt_hash import md4, nt_hash

HASH = "0" * 32
NAME_CHARACTERS = set(string.ascii_letters + string.digits + "._-")
SYNTAX = "\n\r\0\t []%$:;#=,()*?@+&\\/\"'`\N{KELVIN SIGN}\N{ARABIC-INDIC DIGIT ONE}\x85"


@st.composite
def nearly(draw, *valid):
    """Draws a valid value with one character of some file's syntax inserted."""
    text = draw(st.sampled_from(valid))
    place = draw(st.integers(0, len(text)))
    return text[:place] + draw(st.sampled_from(SYNTAX)) + text[place:]


@given(st.text() | nearly("docs", "a.b-c_d"))
@example("docs\n")
@example("\N{KELVIN SIGN}im")
def test_accepted_names_contain_no_syntax(text: str) -> None:
    for check in (shares.share_name, shares.user_name):
        with suppress(InvalidError):
            name = check(text)
            assert set(text) <= NAME_CHARACTERS
            assert name[0] not in "-."
            assert check(name) == name


@given(st.text() | nearly("192.0.2.0/24", "2001:db8::/64", "fe80::1"))
@example("fe80::%a(rw)/64")
@example("192.0.2.0/24\n")
def test_accepted_networks_contain_no_syntax(text: str) -> None:
    with suppress(InvalidError):
        network = shares.nfs_network(text)
        assert set(network) <= set("0123456789abcdef.:/")
        assert shares.nfs_network(network) == network


@given(st.ip_addresses(), st.integers(0, 32))
def test_every_network_is_accepted(address, prefix: int) -> None:
    network = ipaddress.ip_network((address, prefix), strict=False)
    assert shares.nfs_network(network.exploded.upper()) == str(network)


@pytest.mark.parametrize("name", ["global", "Globals", "HOMES", "printers", "ipc$", "%U", ""])
def test_reserved_share_names(name: str) -> None:
    with pytest.raises(InvalidError):
        shares.share_name(name)


def test_host_bits_are_not_guessed() -> None:
    with pytest.raises(InvalidError) as refused:
        shares.nfs_network("192.0.2.7/24")
    assert "192.0.2.0/24 for the network, or 192.0.2.7 for" in refused.value.hint


def users(*pairs: tuple[str, int], nt: str = HASH) -> Share:
    return Share(users=tuple(ShareUser(name=name, uid=uid, nt_hash=nt) for name, uid in pairs))


def networks(*texts: str) -> Share:
    return Share(nfs=tuple(NfsNetwork(network=text) for text in texts))


@pytest.mark.parametrize(
    "share",
    [
        users(("root", 1000)),
        users(("Alice", 1000)),
        users(("a:b", 1000)),
        users(("a", 0)),
        users(("a", 65534)),
        users(("a", 2**31)),
        users(("a", 1000), ("a", 1001)),
        users(("a", 1000), ("b", 1000)),
        users(("a", 1000), nt=HASH + "\n"),
        users(*((f"u{n}", 1000 + n) for n in range(shares.USERS_MAX + 1))),
        networks("*"),
        networks("192.0.2.7"),
        networks("192.0.2.0/24", "192.0.2.0/24"),
        networks(*(f"10.{n}.0.0/16" for n in range(shares.NETWORKS_MAX + 1))),
    ],
)
def test_invalid_settings(share: Share) -> None:
    with pytest.raises(InvalidError) as refused:
        shares.check_share("docs", share)
    assert HASH not in refused.value.message


def test_automatic_uids_are_stable_and_distinct() -> None:
    uid = shares.automatic_uid("alice", ())
    assert uid == 265_735  # files on existing shares have it
    assert shares.automatic_uid("alice", {uid}) == uid + 1


@pytest.mark.parametrize(
    ("message", "digest"),
    [
        ("", "31d6cfe0d16ae931b73c59d7e0c089c0"),
        ("a", "bde52cb31de33e46245e05fbdbd6fb24"),
        ("abc", "a448017aaf21d8525fc10ae87aa6729d"),
        ("message digest", "d9130a8164549fe818874806e1c7014b"),
        (string.ascii_lowercase, "d79e1c308aa5bbcdeea8ed63df412da9"),
        (
            string.ascii_uppercase + string.ascii_lowercase + string.digits,
            "043f8582f241db351ce627e153e7f0e4",
        ),
        ("1234567890" * 8, "e33b4ddc9c38f2199c3e7b164fcc0536"),
    ],
)
def test_md4_with_the_vectors_of_rfc_1320(message: str, digest: str) -> None:
    assert md4(message.encode()).hex() == digest


def test_nt_hash_with_the_vector_of_ms_nlmp() -> None:
    assert nt_hash("Password") == "A4F49C406510BDCAB6824EE7C30FD852"


@pytest.mark.parametrize("password", ["", "hunter2" * 19, "hunter2\n", "hunter2\udc80"])
def test_invalid_passwords_are_not_quoted(password: str) -> None:
    with pytest.raises(InvalidError) as refused:
        nt_hash(password)
    assert "hunter2" not in refused.value.message + refused.value.hint
