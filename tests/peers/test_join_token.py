from io import BytesIO

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.peers.join_token import (
    JoinToken,
    parse_token,
    read_token,
)

TOKEN = JoinToken(
    ca_fingerprint="ab" * 32,
    cluster=ClusterId("c1"),
    manager=NodeId("m1"),
    addresses=("10.0.0.1", "10.1.0.1"),
    port=8884,
    secret="s3cret",
    expires_s=1000.0,
    roles=(Role.STORAGE, Role.HEAD),
)


def test_token_round_trips() -> None:
    text = TOKEN.encode()
    assert text.startswith("vsky1-")
    assert parse_token(text) == TOKEN
    assert parse_token(f"  {text[:30]}\n   {text[30:]}\n") == TOKEN


WORDS = TOKEN.encode()
WRAPPED = "\n".join(WORDS[at : at + 40] for at in range(0, len(WORDS), 40))
SAVED = {
    "wrapped": WRAPPED,
    "after a blank line": f"\n\n{WORDS}\n",
    "with a byte-order mark": f"\ufeff{WORDS}\n",
    "of a web page": f"\u00a0{WORDS[:9]}\u200b{WORDS[9:]}\u00a0",
    "in quotes": f"\u201c{WORDS}\u201d",
    "in a block": f"```text\n{WRAPPED}\n```\n",
    "in a reply": "\n".join(f"> {line}" for line in WRAPPED.splitlines()),
    "typeset": WORDS.replace("-", "\u2013", 1),
    "old Mac": WRAPPED.replace("\n", "\r"),
}


@pytest.mark.parametrize("how", SAVED)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_token_is_read_however_it_was_saved(how: str, encoding: str) -> None:
    assert parse_token(SAVED[how]) == TOKEN
    lines = BytesIO(SAVED[how].encode(encoding))
    assert parse_token(read_token(lines)) == TOKEN


def test_token_input_stops_at_a_complete_token() -> None:
    lines = BytesIO(f"\n{WRAPPED.strip()}\nmore".encode())
    assert parse_token(read_token(lines)) == TOKEN
    assert next(lines) == b"more"


@pytest.mark.parametrize("nothing", ["", "\n", "\ufeff", "\u00a0\n"])
def test_empty_input_is_reported(nothing: str) -> None:
    with pytest.raises(InvalidError, match="the text is empty") as caught:
        parse_token(read_token(BytesIO(nothing.encode())))
    assert "pipe" in caught.value.hint


def test_binary_input_is_rejected() -> None:
    with pytest.raises(InvalidError, match="not text"):
        read_token(BytesIO(b"\xff\xfa\xff"))


def test_every_truncated_token_is_rejected() -> None:
    text = TOKEN.encode()
    for length in range(len(text)):
        with pytest.raises(InvalidError) as caught:
            parse_token(text[:length])
        assert "vastskyctl cluster token" in caught.value.hint


@given(st.integers(6, len(TOKEN.encode()) - 1), st.sampled_from("Ab1_-*=é "))
def test_an_altered_token_is_never_another_token(place: int, letter: str) -> None:
    text = TOKEN.encode()
    altered = text[:place] + letter + text[place + 1 :]
    try:
        token = parse_token(altered)
    except InvalidError:
        return
    assert token == TOKEN  # a blank within, or spare bits of the last letter


@given(st.text())
def test_any_text_is_a_token_or_invalid(text: str) -> None:
    for attempt in (text, "vsky1-" + text):
        with pytest.raises(InvalidError):
            parse_token(attempt)


def test_token_of_another_version_is_reported() -> None:
    with pytest.raises(InvalidError, match="different version"):
        parse_token("vsky2-abc")


def test_token_expires_and_hides_its_secret() -> None:
    assert not TOKEN.is_expired(999.9)
    assert TOKEN.is_expired(1000.0)
    assert "s3cret" not in repr(TOKEN) + str(TOKEN) + f"{TOKEN}"
