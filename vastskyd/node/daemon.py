"""Runs vastskyd on a host, with or without a cluster, and serves its D-Bus interface."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from functools import cached_property
from pathlib import Path

import msgspec

from vastskyd import __version__
from vastskyd.config.settings import Config, Effect
from vastskyd.kernel import subprocesses
from vastskyd.kernel.addresses import HostAddresses
from vastskyd.kernel.backup_units import BackupUnits
from vastskyd.kernel.block_counters import LinuxBlockStatistics
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.clock import SystemClock
from vastskyd.kernel.key_files import KeyFiles
from vastskyd.manager.certificates import Certifier
from vastskyd.manager.cluster_ca import CaFiles
from vastskyd.manager.state.cluster_state import NO_CLUSTER
from vastskyd.metrics.service import metrics_listener
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import (
    ConflictError,
    InvalidError,
    RemovedError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import NodeId, check_rack
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import ShownCertificate
from vastskyd.model.protocol.levels import LEVEL, OLDEST, describe_outdated
from vastskyd.model.record import Record
from vastskyd.node import bootstrap
from vastskyd.node.certificate_renewal import Certificates
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.credentials import Credentials
from vastskyd.node.export_certificates import ServerCertificates
from vastskyd.node.head_memory import DesiredStateFile, LegStartFiles
from vastskyd.node.host_ports import Ports
from vastskyd.node.joining import from_disks, rejoin
from vastskyd.node.joining.first_boot import join_with_credential
from vastskyd.node.joining.foreign_volumes import refuse_foreign_volumes
from vastskyd.node.kernel import HostKernel
from vastskyd.node.manager_client import across_restarts, with_key
from vastskyd.node.manager_storage import ManagerStorage, delete_unneeded_secrets
from vastskyd.node.managers import Managers, connection_delay_s
from vastskyd.node.metrics_source import MetricsSource
from vastskyd.node.own_certificate import CertificateFiles
from vastskyd.node.preflight import Preflight, missing_for
from vastskyd.node.shutdown.departure import (
    attached_by_units,
    delay_stop,
    is_shutting_down,
)
from vastskyd.node.transports import make_target, shorten_timeouts
from vastskyd.node.tuning import changed_settings, tuning
from vastskyd.peers import private_files
from vastskyd.peers.ca import finish_save
from vastskyd.peers.hello import Identity as PeerIdentity
from vastskyd.peers.hub import HubOptions, PeerHub
from vastskyd.peers.join_token import parse_token
from vastskyd.peers.limits import WireLimits
from vastskyd.ports.host import Addresses
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.store import identity_file as identities
from vastskyd.udev.discovery import LinuxDisks
from vastskyd.udev.smartctl import LinuxSmart

log = logging.getLogger(__name__)

_REPORTED_PAUSE_S = 1.0
_READY_S = 60.0
_READY_PAUSE_S = 0.1


async def _run(argv: tuple[str, ...], timeout_s: float) -> subprocesses.Outcome:
    return await subprocesses.run(argv, timeout_s)


class Host:
    """This host, which may belong to a cluster. The D-Bus service and `program` use it."""

    def __init__(
        self,
        config: Config,
        calls: Calls,
        credentials: Credentials | None = None,
        addresses: Addresses | None = None,
    ) -> None:
        self._config = config
        self._calls = calls
        self._new_config = config
        self._credentials = credentials or Credentials(None)
        self._addresses = addresses or HostAddresses()
        self._hub: PeerHub | None = None
        self._clock = SystemClock()
        self._identity = identities.load(config.state_path)
        self._member: ClusterNode | None = None
        self._preflight: Preflight | None = None
        self._is_running = False
        self._certificates: Certificates | None = None
        self._ca_keeper: NodeId | None = None
        self._has_identity = asyncio.Event()
        self._identity_changed = asyncio.Event()
        self._certificates_changed = asyncio.Event()
        self._changing = asyncio.Lock()
        self._view_changed = asyncio.Event()
        source = MetricsSource(lambda: self._member, LinuxBlockStatistics(calls))
        self._metrics = metrics_listener(source.families, config.metrics)
        if self._identity is not None:
            self._has_identity.set()

    async def run(self) -> None:
        """Waits until the host belongs to a cluster, then runs its services until cancelled.
        Metrics are served in both states."""
        metrics = asyncio.create_task(self._metrics.run(), name="metrics")
        self._is_running = True
        try:
            await self._run_services()
        finally:
            self._is_running = False
            metrics.cancel()
            await asyncio.gather(metrics, return_exceptions=True)

    async def check_shutdown(self) -> None:
        """Begins the departure if the whole host is shutting down, not just vastskyd."""
        if self._member and not self._member.departure.begun.is_set() and await is_shutting_down():
            departure = self._member.departure
            departure.unit_volumes = await attached_by_units()
            departure.begun.set()

    async def prepare_stop(self) -> None:
        await self.check_shutdown()
        if self._member is not None and (departure := self._member.departure).begun.is_set():
            await delay_stop(departure.finish())
            if departure.begun.is_set():  # unless the shutdown was cancelled
                await shorten_timeouts(self._calls)
        elif self._member is not None and self._member.pair is not None:
            await self._member.pair.prepare_stop()

    async def _run_services(self) -> None:
        if self._identity is None and (token := self._credentials.join_token()):
            async with asyncio.TaskGroup() as group:
                first = join_with_credential(self.join, token, self._credentials, self._clock)
                joining = group.create_task(first, name="first join")
                await self._has_identity.wait()
                joining.cancel()
        await self._has_identity.wait()
        while await self._run_as_identity():
            log.info("this host's identity changed; restarting its services")

    async def _run_as_identity(self) -> bool:
        """Runs the node until its identity changes. Returns whether that happened."""
        if self._identity is None:
            return False
        self._identity_changed.clear()
        running = asyncio.create_task(self._run_node(self._identity), name="running")
        waiting = asyncio.create_task(self._identity_changed.wait(), name="identity")
        try:
            await asyncio.wait((running, waiting), return_when=asyncio.FIRST_COMPLETED)
            if running.done():
                running.result()
                return False
        finally:
            for task in (running, waiting):
                task.cancel()
            await asyncio.gather(running, waiting, return_exceptions=True)
        return True

    def reconfigure(self, config: Config) -> None:
        """Applies settings that can change at run time, and logs those that need a restart."""
        restart = changed_settings(self._config, config, Effect.RESTART)
        if restart:
            log.warning("restart vastskyd to apply %s", ", ".join(restart))
        too_late = changed_settings(self._new_config, config, Effect.JOIN)
        if too_late and self._identity is not None:
            log.warning(
                "this host has already joined a cluster; these settings no longer apply: %s",
                ", ".join(too_late),
            )
        self._new_config = config
        self._metrics.configure(config.metrics)
        if self._member is not None:
            self._member.retune(*tuning(config))
        self._reread_certificates()

    def _reread_certificates(self) -> None:
        """Loads the certificates for new connections. On an error the old ones stay in use."""
        if self._hub is None:
            return
        try:
            self._use_certificates()
        except (VastskyError, OSError) as error:
            log.error("the certificates were not reloaded: %s", error)
        else:
            log.info("certificates reloaded")
            if self._certificates is not None:
                self._certificates.renewed()

    def _use_certificates(self) -> None:
        bootstrap.tls_in_use(self._config, self._credentials)
        self._certificates_changed.set()
        if self._hub is not None:
            self._hub.reload_tls()

    async def _run_node(self, identity: Identity) -> None:
        config = self._config
        finish_save(bootstrap.tls_directory(config))
        tls = bootstrap.tls_in_use(config, self._credentials)
        keys = KeyFiles(config.state_path / "keys", private_files.write)
        kernel = HostKernel(self._calls, tls, identity.node, config.runtime_path, keys)
        self._hub = hub = self._make_hub(identity, kernel.boot_id(), tls)
        delete_unneeded_secrets(identity, config, self._ca_keeper)
        storage = ManagerStorage(identity, config, self._clock, _run)
        ports = Ports(
            kernel=kernel,
            exports=make_target(self._calls, config.runtime_path, _run, identity.node),
            disks=LinuxDisks(self._calls),
            smart=LinuxSmart(),
            backups=BackupUnits(
                config.runtime_path, _run, lambda to: self._new_config.backup.rate_of(target=to)
            ),
            peers=hub,
            finder=hub,
            clock=self._clock,
            database=storage.database,
            issuer=storage.issuer,
            ca=storage.issuer,
            shared=storage.shared,
            members=storage.members,
            generation=storage.generation,
            pair=storage.pair,
            head_memory=DesiredStateFile(config.runtime_path / "head-state"),
            leg_starts=LegStartFiles(config.runtime_path / "leg-starts"),
        )
        dead_after_s = self._config.timeouts.dead_after_s
        self._member = ClusterNode(identity, ports, *tuning(self._new_config), dead_after_s)
        self._member.tell(self._view_changed.set)
        self._member.identity_changed = self._change_identity
        self._preflight = Preflight(self._member, self._addresses)
        servers = ServerCertificates(
            ports.exports, config.runtime_path, self._clock, _run, uses=kernel.use_servers
        )
        certificates = self._certificates = self._make_certificates(
            identity, hub, storage.issuer, servers
        )
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(kernel.trace_errors(), name="disk errors")
                group.create_task(certificates.run(), name="certificates")
                group.create_task(storage.run(self._certificates_changed), name="etcd")
                group.create_task(self._member.run(certificates.around), name="member")
                group.create_task(self._preflight.run(), name="preflight")
                group.create_task(keys.decrypt_all(), name="keys")
                group.create_task(self._restart_servers(servers, tls), name="export servers")
                await hub.start()
                for manager in self._member.managers.hosts.values():
                    if manager.node != identity.node:
                        wait_s = connection_delay_s(identity, manager.node)
                        hub.keep(manager.node, manager.addresses, manager.port, wait_s)
                log.info("node %s of cluster %s", identity.node, identity.cluster_name)
        finally:
            self._hub = None
            await hub.stop()
            kernel.close()
            storage.close()

    async def _restart_servers(self, servers: ServerCertificates, tls: Path) -> None:
        """Restarts export servers from before the cluster was founded again. Their exports can be
        created again only with a desired state."""
        while not self._has_reported(()):
            await self._clock.sleep(_REPORTED_PAUSE_S)
        try:
            await servers.stop_foreign(tls)
        except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
            log.warning("export servers: %s", as_vastsky_error("export servers", raised))

    def _make_hub(self, identity: Identity, boot_id: str, tls: Path) -> PeerHub:
        timeouts = self._config.timeouts
        return PeerHub(
            HubOptions(
                identity=PeerIdentity(
                    cluster=identity.cluster,
                    node=identity.node,
                    boot_id=boot_id,
                    history=identity.history.number,
                ),
                tls_directory=tls,
                port=identity.port,
                admit=self._admit,
                met=self._met,
                dialed=self._dialed,
                on_join=self._on_join if Role.MANAGER in identity.roles else None,
                limits=WireLimits.of(timeouts.heartbeat_s, timeouts.dead_after_s),
            )
        )

    def _change_identity(self, identity: Identity) -> None:
        """Records a change of the cluster's managers, which may add or remove this host."""
        if self._identity and identity.addresses != self._identity.addresses:
            return  # from services that a join is about to restart
        identities.save(self._config.state_path, identity)
        self._identity = identity
        self._identity_changed.set()

    def _make_certificates(
        self, identity: Identity, hub: PeerHub, ca: CaFiles | None, servers: ServerCertificates
    ) -> Certificates:
        certifier = None
        manager = None if self._member is None else self._member.manager
        if ca is not None and manager is not None:
            certifier = Certifier(
                identity.node, identity.addresses, ca, ca, manager, hub, self._clock
            )
        files = CertificateFiles(
            identity.node,
            bootstrap.tls_directory(self._config),
            self._credentials.node_key(),
            self._clock,
            self._use_certificates,
            hub.disconnect,
            servers,
        )
        managers = Managers(identity) if self._member is None else self._member.managers
        return Certificates(
            identity.node, managers, files, hub, self._clock, certifier, self._ca_kept_by
        )

    def _ca_kept_by(self, leader: NodeId | None) -> None:
        self._ca_keeper = leader
        # Until the services have restarted, a manager may still use the files.
        if self._member is not None and self._member.identity == self._identity:
            delete_unneeded_secrets(self._member.identity, self._config, leader)

    def _met(self, shown: ShownCertificate) -> None:
        if self._certificates is not None:
            self._certificates.met(shown)

    def _dialed(self, shown: ShownCertificate) -> None:
        if self._certificates is not None:
            self._certificates.check_current(shown)

    def _admit(self, node: str) -> bool:
        manager = None if self._member is None else self._member.manager
        return manager is None or manager.admits(NodeId(node))

    async def _on_join(self, request: peer_requests.Join, address: str) -> peer_requests.Joined:
        if self._certificates is None:
            raise ConflictError(
                "this node is not ready to admit others yet", hint="try again in a moment"
            )
        log.info("join of %s from %s", request.node, address)
        return await self._certificates.join(request)

    # --- used by the D-Bus service --------------------------------------------------------

    async def forward(self, request: Record) -> Record:
        if self._identity is None:
            raise from_disks.no_cluster_error(await self._on_disks.find())
        keyed = with_key(request, self._clock)
        try:
            return await across_restarts(lambda: self._node().forward(keyed), self._since_s)
        except UnreachableError as error:
            if fault := self._own_fault():
                raise UnreachableError(fault.message, hint=fault.hint) from error
            if self._hub and self._member and self._hub.was_removed(self._member.managers.hosts):
                raise RemovedError(error.message, hint=error.hint) from error
            raise

    @cached_property
    def _on_disks(self) -> from_disks.LocalClusters:
        return from_disks.LocalClusters(LinuxDisks(self._calls))

    def _since_s(self) -> float:
        hub = None if self._identity_changed.is_set() else self._hub
        return asyncio.get_running_loop().time() if hub is None else hub.interrupted_s

    def _node(self) -> ClusterNode:
        if self._member is None:
            raise ConflictError("this host belongs to no cluster", hint=NO_CLUSTER)
        return self._member

    def _own_fault(self) -> VastskyError | None:
        """Returns what prevents all connections of this host."""
        if self._certificates is not None and (invalid := self._certificates.expiry_message()):
            return UnreachableError(invalid, hint=self._certificates.expiry_hint())
        return None if self._preflight is None else self._preflight.lost_addresses

    async def init(self, request: requests.InitCluster) -> views.Initialised:
        check_rack(request.rack)
        found = await self._on_disks.find(reread=request.from_disks)
        if request.from_disks:
            async with self._changing:
                identity = await self._init_from_disks(request, found)
        elif request.cluster or request.peers:
            raise InvalidError("--cluster and --peer need --from-disks", hint="add --from-disks")
        else:
            identity = await self._enter_cluster(
                lambda: self._init(request), dry_run=request.dry_run
            )
        encryption = request.encryption or self._new_config.placement.data_encryption
        missing = missing_for(identity, request.transport, encryption)
        if not request.dry_run:
            missing = await self._wait_until_usable(missing)
        return bootstrap.initialised(identity, missing, *from_disks.disk_warnings(found, identity))

    async def _init(
        self, request: requests.InitCluster, found: from_disks.FoundCluster | None = None
    ) -> Identity:
        arguments = self._join_config(), self._clock, request, self._credentials, self._addresses
        return await asyncio.to_thread(bootstrap.init_cluster, *arguments, found)

    async def _init_from_disks(
        self, request: requests.InitCluster, found: from_disks.Found
    ) -> Identity:
        """Volumes that are still attached stay online: the recovery records them."""
        before = self._identity
        chosen = from_disks.choose_cluster(found, request, before, self._config.state_path)
        if before is not None:
            request = from_disks.for_survivor(request, before)
        planned = await self._init(msgspec.structs.replace(request, dry_run=True), chosen)
        if manager := await from_disks.running_manager(chosen, request.peers, planned, before):
            raise from_disks.still_running_error(chosen, manager)
        if request.dry_run:
            return planned
        self._identity = await self._init(request, chosen)
        for event in (self._has_identity, self._identity_changed, self._view_changed):
            event.set()
        return self._identity

    async def join(self, request: requests.JoinCluster) -> views.Initialised:
        check_rack(request.rack)
        await rejoin.await_identity(lambda: self._member)
        identity, warnings = self._identity, list[str]()
        if identity is None or not rejoin.is_renewal(identity, request):
            identity = await self._enter_cluster(
                lambda: self._join(request, warnings.append), dry_run=request.dry_run
            )
        elif not request.dry_run:
            identity = await self._join_again(identity, request, warnings.append)
        missing = missing_for(identity)
        if not request.dry_run:
            missing = await self._wait_until_usable(missing)
        warnings += from_disks.disk_warnings(await self._on_disks.find(), identity)
        return bootstrap.initialised(identity, missing, *warnings)

    async def _wait_until_usable(self, missing: tuple[str, ...]) -> tuple[str, ...]:
        """Waits until the manager knows this node's disks and problems, as a script's next command
        expects. Returns `missing`, updated for the cluster's settings."""
        try:
            async with asyncio.timeout(_READY_S):
                while self._is_running:
                    if self._has_reported(()) and self._preflight is not None:
                        missing = await self._preflight.check()
                        if self._has_reported(missing):
                            break
                    elif await self._awaits_recovery():
                        break
                    await asyncio.sleep(_READY_PAUSE_S)
        except TimeoutError:
            late = "this node has not reported to the manager yet; see `vastskyctl status --local`"
            return (*missing, late)
        return missing

    async def _awaits_recovery(self) -> bool:
        node = self._member
        if node is None or self._identity_changed.is_set() or not node.connected:
            return False
        return await from_disks.awaits_recovery(node)

    def _has_reported(self, problems: tuple[str, ...]) -> bool:
        node = self._member
        return node is not None and node.identity == self._identity and node.has_reported(problems)

    def _join(
        self, request: requests.JoinCluster, warn: Callable[[str], None]
    ) -> Awaitable[Identity]:
        return bootstrap.join_cluster(
            self._join_config(), self._clock, request, self._credentials, self._addresses, warn
        )

    async def _join_again(
        self, before: Identity, request: requests.JoinCluster, warn: Callable[[str], None]
    ) -> Identity:
        """Gets a new certificate for this host, which keeps its name, roles and disks."""
        async with self._changing:
            is_survivor = bootstrap.is_survivor(self._config, parse_token(request.token))
            if is_survivor and self._member is not None:
                await from_disks.refuse_if_managed(self._member)
            if rejoin.is_only_manager(before, request):
                self._identity = await rejoin.renumber_manager(
                    self._node(), self._config, request, self._credentials, self._addresses, warn
                )
            else:
                self._identity = await self._join(rejoin.for_member(request, before), warn)
            self._reread_certificates()
            if self._identity != before or is_survivor:
                self._identity_changed.set()
            self._view_changed.set()
        return self._identity

    async def _enter_cluster(
        self, act: Callable[[], Awaitable[Identity]], *, dry_run: bool
    ) -> Identity:
        async with self._changing:
            if self._identity is not None:
                manager = None if self._member is None else self._member.manager
                records = None if manager is None else manager.records
                nodes = 0 if records is None else len(records.nodes)
                raise bootstrap.already_member_error(self._config, self._identity, nodes)
            await refuse_foreign_volumes(HostKernel(self._calls, Path("/nonexistent")))
            entered = await act()
            if dry_run:
                return entered
            self._identity = entered
            self._has_identity.set()
            self._view_changed.set()
        return entered

    def _join_config(self) -> Config:
        """Returns the latest configuration, but with the directories that are in use."""
        return msgspec.structs.replace(
            self._new_config,
            state_dir=self._config.state_dir,
            runtime_dir=self._config.runtime_dir,
        )

    def stuck(self) -> dict[str, float]:
        """Returns the hung loops, with the seconds since each last made progress."""
        return {} if self._member is None else self._member.stuck()

    def is_fenced_if_hung(self) -> bool:
        return bool(self._member and self._member.pair and self._member.pair.is_fenced)

    async def changed(self) -> None:
        await self._view_changed.wait()
        self._view_changed.clear()

    def _problems(self) -> tuple[str, ...]:
        problems = [] if self._member is None else list(self._member.problems())
        if fault := self._own_fault():
            problems = list(dict.fromkeys((f"{fault.message}: {fault.hint}", *problems)))
        if self._identity is not None and self._hub is not None:
            manager = self._identity.manager
            if self._member is not None:
                manager = self._member.managers.leader
            if (level := self._hub.older().get(manager, LEVEL)) < OLDEST:
                message, hint = describe_outdated(manager, level)
                problems.append(f"the manager {manager} {message}; {hint}")
            elif refusal := self._hub.refusal(manager):
                hint = f"; {refusal.hint}" if refusal.hint else ""
                problems.append(f"the manager refuses this host: {refusal.message}{hint}")
        return tuple(problems)

    async def list_changes(self, request: requests.ListChanges) -> views.ChangeList:
        return await self._node().list_changes(request)

    async def load_key(self, request: requests.LoadKey) -> views.LoadedKey:
        return await across_restarts(lambda: self._node().load_key(request), self._since_s)

    async def take_over(self, request: requests.TakeOver) -> views.Takeover:
        taken = await self._node().in_pair().take_over(request)
        if taken.changed and not request.dry_run:
            await self._wait_until_usable(())
        return taken

    async def fence_node(self, request: requests.FenceNode) -> views.FenceTest:
        tested = await self._node().in_pair().test_fence(request)
        if tested.took_over and not request.dry_run:
            await self._wait_until_usable(())
        return tested

    def local(self) -> views.LocalView:
        identity = self._identity
        return views.LocalView(
            version=__version__,
            node="" if identity is None else identity.node,
            cluster_name="" if identity is None else identity.cluster_name,
            roles=() if identity is None else identity.roles,
            connected=self._member is not None and self._member.connected,
            volumes=() if self._member is None else self._member.local_volumes(),
            disks=() if self._member is None else self._member.local_disks(),
            problems=self._problems(),
            standby_manager="" if identity is None else identity.standby_manager,
        )
