"""Helpers and storms for encrypted volumes."""

import asyncio

from tests.sim.cache_storm import CacheStorm
from tests.sim.clone_storm import CloneStorm
from tests.sim.cluster import SimCluster
from tests.sim.lossy_storm import LossyStorm
from tests.sim.served_storm import ServedStorm
from tests.sim.shared_storm import SharedStorm
from tests.sim.storm import ParityStorm, Storm
from vastskyd.simulator.backup_targets import StoredBackup
from vastskyd.simulator.kernel.devicemapper.cipher import KEY_BITS, decrypted


def plaintext(cluster: SimCluster) -> list[str]:
    """Returns the places on disks that hold what a program has written."""
    return [
        f"{media.serial}[{grain}]"
        for host in cluster.world.hosts.values()
        for media in host.media
        for grain, value in media.data.items()
        if 0 < value <= cluster.checker.last_tag
    ]


def contents_of(backup: StoredBackup) -> dict[int, int]:
    """Returns the backup's grains as a program would read them from its volume."""
    if not backup.volume.key_id:
        return backup.grains
    key = backup.grains[0] % (1 << KEY_BITS)
    return {grain - 1: decrypted(key, value) for grain, value in backup.grains.items() if grain}


class EncryptedStorm(Storm):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.cluster.encrypted = True

    def _more(self) -> list[asyncio.Task[None]]:
        return [*super()._more(), self.cluster.spawn(self._search_disks())]

    async def _search_disks(self) -> None:
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(2)
            assert not plaintext(self.cluster)


class EncryptedLossyStorm(EncryptedStorm, LossyStorm):
    pass


class EncryptedCloneStorm(EncryptedStorm, CloneStorm):
    pass


class EncryptedServedStorm(EncryptedStorm, ServedStorm):
    pass


class EncryptedParityStorm(EncryptedStorm, ParityStorm):
    pass


class EncryptedCacheStorm(EncryptedStorm, CacheStorm):
    pass


class EncryptedSharedStorm(EncryptedStorm, SharedStorm):
    pass
