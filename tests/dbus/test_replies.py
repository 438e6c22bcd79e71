"""Compares the encoding of replies with that of dbus-next, and tests that it yields."""

import asyncio
from typing import Any

import pytest
from msgspec.structs import replace

from tests.dbus.fake_cluster import EVENTS, LOAD, NODES, SHARE, STATUS, STORE, VOLUMES, job
from vastskyd.dbus import replies
from vastskyd.dbus.interfaces import INTERFACES
from vastskyd.dbus.message_bus import Message, Variant
from vastskyd.dbus.variants import value_to_dbus

CALL = Message(path="/", member="M", serial=7, sender=":1.23")
RECORDS = (STATUS, LOAD, SHARE, STORE, job(), *NODES, *VOLUMES, *EVENTS)
BODIES = {
    "": [],
    "aa{sv}s": [RECORDS, "next"],
    "a{sv}": [replace(VOLUMES[0], message="\0 \udc80 größer")],
    "v": [Variant("at", [])],
    "a(tt)bdx": [((1, 2**64 - 1),), True, 0.5, -1],
    "a{oa{sa{sv}}}": [{"/a": {"i": {"P": Variant("ao", ["/b"])}, "j": {}}, "/c": {}}],
}


@pytest.mark.parametrize("signature", BODIES)
async def test_bytes_equal_those_of_the_library(signature: str) -> None:
    plain = (signature, BODIES[signature])
    shifted = [(f"s{signature}", ["x" * n, *BODIES[signature]]) for n in range(8)]
    for kind, values in (plain, *shifted):
        expected = Message.new_method_return(CALL, kind, [*map(value_to_dbus, values)])
        found = await replies.encode_reply(CALL, kind, values, None)
        assert found._marshall() == expected._marshall()


def test_every_output_type_can_be_encoded() -> None:
    used = "".join(method.out_signature for each in INTERFACES for method in each.methods)
    assert set(used) <= {*"sova{}()", *replies._NUMBERS}


async def test_long_replies_take_turns_with_other_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replies, "SLICE_BYTES", 100)
    turn, written = asyncio.Lock(), [0]

    def slices() -> Any:
        for _ in range(10):
            written[-1] += 1
            yield "x" * 100

    done = asyncio.gather(*(replies.encode_reply(CALL, "as", [slices()], turn) for _ in range(4)))
    while not done.done():
        await asyncio.sleep(0)
        written.append(0)
    await done
    assert (written[0], max(written[1:]), sum(written)) == (4, 1, 40)
