"""Only requests that wait without any completion count as blocked I/O."""

from types import SimpleNamespace

import pytest

from vastskyd.head.waiting_io import WaitingIo
from vastskyd.model.state.reported_state import VolumeCondition, VolumeStatus

STATUS = VolumeStatus(id="v", epoch=1, condition=VolumeCondition.ACTIVE)
IDLE = None


@pytest.mark.parametrize(
    ("completed", "is_blocked"),
    [
        ([7, 7, 7, 7], True),
        ([7, 7, 7], False),
        ([7, 7, 8, 8, 8, 9], False),
        ([7, 7, 7, 7, 8], False),
        ([7, 7, 7, 7, IDLE], False),
        ([IDLE, IDLE, IDLE, IDLE, 7], False),
    ],
)
def test_io_is_blocked_only_without_progress_for_the_limit(completed, is_blocked) -> None:
    samples = ({} if each is IDLE else {"/dev/dm-1": each} for each in completed)
    waiting = WaitingIo(SimpleNamespace(busy=lambda _: next(samples)))
    volume = SimpleNamespace(device="/dev/dm-1", broken_off=False)
    waiting.follow(SimpleNamespace(volumes={"v": volume}, scope=None))
    for number in range(len(completed)):
        waiting.sample(25.0 * number, limit_s=60)
    assert waiting.amend(STATUS).io_blocked == is_blocked
