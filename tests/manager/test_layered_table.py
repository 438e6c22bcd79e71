"""A layered table is read like a copy, and leaves its base alone until it is merged."""

from hypothesis import given
from hypothesis import strategies as st

from vastskyd.manager.state.tables.layered_table import LayeredTable

KEYS = st.integers(0, 5)


@given(st.dictionaries(KEYS, st.integers()), st.lists(st.tuples(KEYS, st.none() | st.integers())))
def test_overlay_behaves_like_a_copy(
    base: dict[int, int], changes: list[tuple[int, int | None]]
) -> None:
    before, plain, layered = dict(base), dict(base), LayeredTable(base)
    for key, value in changes:
        if value is not None:
            plain[key] = layered[key] = value
        elif key in plain:
            del plain[key], layered[key]
        assert layered == plain
        assert len(layered) == len(plain)
        assert sorted(layered) == sorted(plain)
        assert sorted(layered.items()) == sorted(plain.items())
        assert sorted(layered.values()) == sorted(plain.values())
        assert layered.present(range(7)) == [plain[key] for key in sorted(plain)]
        for each in range(7):
            assert layered.get(each) == plain.get(each)
            assert (each in layered) == (each in plain)
    assert base == before
    assert layered.merge() is base
    assert base == plain
