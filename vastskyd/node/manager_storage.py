"""Opens the database and the CA for the manager role, and deletes them with the role."""

import asyncio
import logging
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from vastskyd.config.settings import Config
from vastskyd.directories import sync_directory
from vastskyd.manager.cluster_ca import CaFiles
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.node import bootstrap
from vastskyd.node.generation_file import GenerationFile
from vastskyd.node.managers import Managers
from vastskyd.peers.authorities import write_files
from vastskyd.peers.ca import CertificateAuthority, ca_name
from vastskyd.ports.host import Clock
from vastskyd.ports.pair import FenceAgents, PairPorts
from vastskyd.ports.shared_records import SharedLimits
from vastskyd.ports.transport import Runner
from vastskyd.store.database_file import SqliteDatabaseFile, record_files
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.members import SOCKET, EtcdMembers
from vastskyd.store.pair_files import LocalPairFiles

if TYPE_CHECKING:
    from vastskyd.store.etcd.records import EtcdRecords

log = logging.getLogger(__name__)

_GENERATION: Final = "generation"


class ManagerStorage:
    """`database`, `issuer` and `shared` are None on hosts without the manager role. Every host has
    `members` and `pair`, because any host can become a manager or its standby."""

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
        self._file = SqliteDatabaseFile(bootstrap.database(config))
        try:  # what follows depends on whether the database exists
            self._file.finish_replacement()
        except VastskyError as error:
            log.warning("%s", error.message)
        write_ca = partial(write_files, bootstrap.ca_directory(config))
        self._pair_files = LocalPairFiles(
            config.state_path, config.runtime_path, self._file, write_ca
        )
        agents = partial(_fence_agents, config, identity.node)
        self.pair = PairPorts(self._pair_files, self._file, agents)
        self.database: SqliteDatabaseFile | None = None
        self.issuer: CaFiles | None = None
        self.shared: EtcdRecords | None = None
        if is_manager:
            from vastskyd.store.etcd import records  # noqa: PLC0415 - it loads SQLite

            self.shared = records.EtcdRecords(
                identity.node, self._gateway, bootstrap.database(config)
            )
            self.database = self._file
            self.issuer = CaFiles(
                bootstrap.ca_directory(config),
                clock,
                partial(bootstrap.issuer, config, clock, may_lack=bool(identity.managers)),
            )
        else:
            self._put_database_away(identity, clock)

    def _put_database_away(self, identity: Identity, clock: Clock) -> None:
        """A former manager that gets the role again must not lead with its outdated database. That
        of a pair shows what its host has written alone."""
        try:
            if identity.is_in_pair or self._pair_files.lead() is not None:
                self._pair_files.retire_database()
            else:
                self._file.archive(clock.now_s())
        except VastskyError as error:
            log.warning("cannot archive the former manager's database: %s", error.message)

    async def run(self, certificates_changed: asyncio.Event) -> None:
        """Maintains this host's etcd member, or stops a leftover one. Runs until cancelled."""
        if not self._has_member:
            try:
                await self.members.end_if_there()
            except VastskyError as error:  # harmless: the member is no longer used
                log.warning("cannot stop etcd: %s", error.message)
            return
        from vastskyd.store.etcd.space import watch_space  # noqa: PLC0415 - it loads SQLite

        async with asyncio.TaskGroup() as group:
            group.create_task(self.members.follow_certificates(certificates_changed))
            group.create_task(watch_space(self._gateway))

    def close(self) -> None:
        self._file.close()
        self._pair_files.close()
        if self.shared is not None:
            self.shared.close()


def _fence_agents(config: Config, node: NodeId) -> FenceAgents:
    from vastskyd.kernel.fence.agents import FenceAgentUnits  # noqa: PLC0415 - only pairs need it

    return FenceAgentUnits(config.runtime_path, node)


def delete_unneeded_secrets(identity: Identity, config: Config, keeper: NodeId | None) -> None:
    """Deletes the CA and all records on a host that is neither a manager nor its standby.

    `keeper` is the last leader that has shown that it has both. Unless that is still a manager,
    these files may be the last copy.
    """
    is_needed = Role.MANAGER in identity.roles or identity.is_in_pair
    if is_needed or keeper not in Managers(identity).hosts:
        return
    try:
        files = [
            *record_files(bootstrap.database(config)),
            *bootstrap.ca_directory(config).rglob("*"),
        ]
        files = [path for path in files if not path.is_dir()]
        if not files or _are_foreign(identity, config):
            return
        for path in files:
            path.unlink(missing_ok=True)
        for directory in {path.parent for path in files}:
            sync_directory(directory)
    except OSError as error:
        log.warning("cannot delete the former manager's CA and records; will retry: %s", error)
    else:
        log.info("this host is no longer a manager; its copies of the CA and records are deleted")


def _are_foreign(identity: Identity, config: Config) -> bool:
    """Returns whether the files remain from another cluster, which this host once managed."""
    with suppress(VastskyError):
        ca = CertificateAuthority.load(bootstrap.ca_directory(config))
        return ca.certificate.subject != ca_name(identity.cluster)
    access = SqliteDatabaseFile(bootstrap.database(config)).access()
    return access is not None and access.cluster != identity.cluster
