"""Opens the database and the CA that a host needs for the manager role."""

import asyncio
import logging
from functools import partial
from typing import Final

from vastskyd.config.settings import Config
from vastskyd.manager.cluster_ca import CaFiles
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import VastskyError
from vastskyd.node import bootstrap
from vastskyd.node.generation_file import GenerationFile
from vastskyd.ports.host import Clock
from vastskyd.ports.shared_records import SharedLimits
from vastskyd.ports.transport import Runner
from vastskyd.store.database_file import SqliteDatabaseFile
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.members import SOCKET, EtcdMembers
from vastskyd.store.etcd.records import EtcdRecords
from vastskyd.store.etcd.space import watch_space

log = logging.getLogger(__name__)

_GENERATION: Final = "generation"


class ManagerStorage:
    """`database`, `issuer` and `shared` are None on hosts without the manager role. Every host has
    `members`, because any host can become a manager."""

    def __init__(self, identity: Identity, config: Config, clock: Clock, run: Runner) -> None:
        self._gateway = Gateway(SOCKET, SharedLimits.of(config.timeouts.dead_after_s))
        is_manager = Role.MANAGER in identity.roles
        self._has_member = is_manager and bool(identity.managers)
        self.generation = GenerationFile(config.runtime_path / _GENERATION)
        self.members = EtcdMembers(
            identity.node,
            identity.addresses,
            config.state_path,
            config.runtime_path,
            self._gateway,
            run,
        )
        self.database: SqliteDatabaseFile | None = None
        self.issuer: CaFiles | None = None
        self.shared: EtcdRecords | None = None
        if is_manager:
            self.shared = EtcdRecords(identity.node, self._gateway, bootstrap.database(config))
            self.database = SqliteDatabaseFile(bootstrap.database(config))
            self.issuer = CaFiles(
                bootstrap.ca_directory(config),
                identity.cluster,
                clock,
                partial(bootstrap.issuer, config, clock, may_lack=bool(identity.managers)),
            )

    async def run(self, certificates_changed: asyncio.Event) -> None:
        """Maintains this host's etcd member, or stops a leftover one. Runs until cancelled."""
        if not self._has_member:
            try:
                await self.members.end_if_there()
            except VastskyError as error:  # harmless: the member is no longer used
                log.warning("cannot stop etcd: %s", error.message)
            return
        async with asyncio.TaskGroup() as group:
            group.create_task(self.members.follow_certificates(certificates_changed))
            group.create_task(watch_space(self._gateway))

    def close(self) -> None:
        if self.database is not None:
            self.database.close()
        if self.shared is not None:
            self.shared.close()
