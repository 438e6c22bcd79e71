"""Defines requests that only the manager's own vastskyd makes."""

from collections.abc import Mapping

from vastskyd.model.api.requests import ChangeRequest
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.ids import JobId, NodeId


class NoteManagers(ChangeRequest):
    """Records that these nodes are the managers now. Answer: Done."""

    managers: tuple[NodeId, ...]


class NoteManagerStep(ChangeRequest):
    """Records what the job of a change of managers waits for. Answer: Done."""

    job: JobId
    message: str
    hint: str


class RetryManagers(ChangeRequest):
    """Repeats the automatic change to these managers, or records its obstacle. Answer: Done."""

    managers: tuple[NodeId, ...]
    obstacle: str
    suspect: NodeId | None = None


class KeepCa(ChangeRequest):
    """Records the files of the cluster's CA, by name, for whichever manager leads next. Answer:
    Done."""

    texts: Mapping[str, str]


class NoteFenced(ChangeRequest):
    """Records that these devices have switched the standby manager off. Answer: Done."""

    node: NodeId
    device: FenceDevice
    is_test: bool = False
    with_devices: tuple[FenceDevice, ...] = ()
    """The other devices of its step."""
