"""Tests what a head concludes from its alignment probes, and from their errors."""

from unittest.mock import AsyncMock, Mock

import pytest

from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper
from vastskyd.model.errors import LateError

LATE = LateError("the call has timed out")


def answering(*answers):
    """The calls are the two probes, the list of volumes, and the cleanup."""
    return LinuxDeviceMapper(Mock(call=AsyncMock(side_effect=answers)))


@pytest.mark.parametrize("answers", [(LATE,), (False, LATE), (False, True, LATE)])
async def test_filters_are_used_until_a_probe_shows_that_none_are_needed(answers):
    dm = answering(*answers, True, None)
    with pytest.raises(LateError):
        await dm.protect_alignment()
    assert dm.uses_filters
    assert await dm.protect_alignment()
    assert not dm.uses_filters


async def test_a_failed_cleanup_does_not_hide_the_fault():
    dm = answering(False, False, LATE)
    assert not await dm.protect_alignment()
    assert not dm.uses_filters
