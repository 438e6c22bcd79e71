"""Maps each layout to its implementation on the head."""

from collections.abc import Mapping
from typing import Final

from vastskyd.head.planning.layouts.contract import SegmentLayout
from vastskyd.head.planning.layouts.dm_mirror import Mirror
from vastskyd.head.planning.layouts.linear import Linear
from vastskyd.head.planning.layouts.parity import ParityLayout
from vastskyd.head.planning.layouts.raid1 import Raid1
from vastskyd.model.cluster.records import Layout

SEGMENT_LAYOUTS: Final[Mapping[Layout, SegmentLayout]] = {
    Layout.RAID1: Raid1(),
    Layout.MIRROR: Mirror(),
    Layout.LINEAR: Linear(),
    Layout.RAID5: ParityLayout(),
    Layout.RAID6: ParityLayout(),
}
