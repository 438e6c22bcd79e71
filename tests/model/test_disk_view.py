"""Tests the views of disks that are not enrolled."""

import pytest

from vastskyd.model.api.disk_view import candidate_view
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import CandidateStatus


@pytest.mark.parametrize(("found", "in_use"), [("mounted on /", True), ("ext4", False)])
def test_candidate_in_use(found: str, in_use: bool) -> None:
    disk = CandidateStatus(path="/dev/sda", serial="", size_bytes=1, found=found, in_use=in_use)
    assert candidate_view(NodeId("n1"), disk, "").in_use is in_use
