"""Identifies the histories of a cluster.

A recovery that leaves other managers behind starts a new history, because those managers may
continue the old one. Histories are numbered in ascending order, and a new cluster's is 0.
"""

import hashlib
import hmac

from vastskyd.model.ids import DiskId, NodeId, VolumeId
from vastskyd.model.record import SparseRecord


class History(SparseRecord):
    number: int = 0
    node: NodeId = NodeId("")
    """The manager on which the recovery ran."""
    proof: str = ""
    """Shows that a manager has started it, even if a restricted host reports it."""

    def is_authentic(self, sealing_key: str) -> bool:
        return hmac.compare_digest(self.proof.encode(), _proof(self.number, self.node, sealing_key))


class ForcedAttach(SparseRecord):
    """A forced attach that has left a write quorum unfenced."""

    volume: VolumeId
    repository: VolumeId
    """Identifies a volume that has taken its place since."""
    epoch: int
    history: int
    """The history of the unfenced disks if a recovery has left them behind, else the epoch."""
    disks: tuple[DiskId, ...]
    """The unfenced disks that have not been examined yet."""
    went_back: bool = False
    """It has continued with older legs, so these disks have writes that the volume lacks."""

    @property
    def second_volume(self) -> VolumeId:
        return split_id(self.volume, self.history)


def next_history(last: History, node: NodeId, now_s: float, sealing_key: str) -> History:
    """Returns a later history. The time orders recoveries that do not know of each other."""
    number = max(last.number + 1, int(now_s * 1000))
    return History(number=number, node=node, proof=_proof(number, node, sealing_key).decode())


def _proof(number: int, node: NodeId, key: str) -> bytes:
    return hmac.digest(key.encode(), f"history {number} {node}".encode(), "sha256").hex().encode()


def latest(*histories: History) -> History:
    return max(histories, key=lambda each: each.number)


def has_diverged(on_disk: int, expected: tuple[int, ...]) -> bool:
    """Returns whether another history has used a disk since the manager last examined it. Older
    releases drop the number from a disk, and expect none."""
    return bool(on_disk and expected) and on_disk not in expected


def split_id(volume: VolumeId, history: int) -> VolumeId:
    """Returns the id of the volume that keeps what another history has made of this one."""
    return VolumeId(hashlib.sha256(f"{volume} {history}".encode()).hexdigest()[: len(volume)])


def split_suffix(split: VolumeId) -> str:
    return f"-split-{split[:4]}"
