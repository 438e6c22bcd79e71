"""The causes of a volume's condition, as hosts before 0.9.0 send and read them."""

from vastskyd.model.state.quorum import stale_leg_note
from vastskyd.model.state.reported_state import VolumeCause, VolumeCondition, VolumeStatus


def causes(message: str, cause: str = "") -> list[VolumeCause]:
    failed = VolumeCondition.FAILED
    status = VolumeStatus(id="v", epoch=1, condition=failed, message=message, cause=cause)
    return list(filter(status.has_cause, VolumeCause))


def test_the_message_counts_only_without_a_cause() -> None:
    released = "segment 0 refuses writes: its last in-sync leg had an I/O error"
    assert causes(released) == [VolumeCause.REFUSES_WRITES]
    assert causes(stale_leg_note(["a"])) == causes(released, "stale-leg") == [VolumeCause.STALE_LEG]
    assert causes(released, "of-a-later-release") == causes("something else") == []
