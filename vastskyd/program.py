"""Runs the daemon until a signal stops it, and reports its status to systemd."""

import asyncio
import faulthandler
import logging
import signal
import sys
import time
from collections.abc import Callable, Iterable

from vastskyd.config.settings import Config
from vastskyd.dbus.server import keep_serving
from vastskyd.http.listener import HttpListener
from vastskyd.kernel import call_worker
from vastskyd.kernel.call_client import CallClient
from vastskyd.kernel.leftover_processes import end_leftovers
from vastskyd.kernel.memory import hold_memory
from vastskyd.kernel.systemd_notify import notify
from vastskyd.model.api.views import LocalView
from vastskyd.model.errors import InvalidError, VastskyError
from vastskyd.node.credentials import Credentials
from vastskyd.node.daemon import Host
from vastskyd.node.shutdown.deactivation import let_go
from vastskyd.node.systemd import journal_handler, watchdog_limit_s
from vastskyd.ports.unexpected_errors import ErrorLog, as_vastsky_error
from vastskyd.transports.nbd.sockets import SOCKETS
from vastskyd.xmlrpc.service import xmlrpc_listener

log = logging.getLogger("vastskyd")

_STATUS_S = 10.0


def let_volumes_go() -> None:
    """Deactivates this host's volumes at shutdown."""
    _log_to_journal(Config())
    hold_memory()
    asyncio.run(_let_go(CallClient(call_worker.start())))


def log_warning(warning: str) -> None:
    log.warning("%s", warning)


def run(loaded: Config, warnings: Iterable[str], read: Callable[[], Config]) -> None:
    """Runs the daemon. `warnings` concern the configuration, which `read` reads again at a reload.
    Exits with status 1 if the daemon failed."""
    _log_to_journal(loaded)
    for warning in warnings:
        log_warning(warning)
    faulthandler.enable()  # logs a traceback when systemd's watchdog aborts vastskyd
    for refused in hold_memory():
        log.warning("under memory pressure, volume I/O may wait for vastskyd: %s", refused)
    if left := end_leftovers():
        log.warning("killed processes left by an earlier vastskyd: %s", ", ".join(left))
    with SOCKETS.inherited():
        calls = CallClient(call_worker.start())
    try:
        asyncio.run(_main(loaded, read, calls))
    except* VastskyError as group:
        for leaf in _leaves(group):
            log.critical("%s", leaf)
        sys.exit(1)


def _leaves(group: BaseExceptionGroup[BaseException]) -> list[BaseException]:
    found: list[BaseException] = []
    for error in group.exceptions:
        found += _leaves(error) if isinstance(error, BaseExceptionGroup) else [error]
    return found


def _log_to_journal(loaded: Config) -> None:
    logging.basicConfig(
        level=loaded.log_level.upper(), handlers=[journal_handler()], format="%(message)s"
    )


async def _let_go(calls: CallClient) -> None:
    async with calls:
        await let_go(calls)


async def _main(loaded: Config, read: Callable[[], Config], calls: CallClient) -> None:
    host = Host(loaded, calls, Credentials.given())
    xmlrpc = xmlrpc_listener(host.forward, loaded.xmlrpc)
    running = asyncio.create_task(_run(host, xmlrpc, calls))
    loop = asyncio.get_running_loop()
    stopping: set[asyncio.Task[None]] = set()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(
            number, lambda: stopping.add(asyncio.create_task(_stop(host, running), name="stop"))
        )

    def check_shutdown() -> None:
        stopping.add(task := asyncio.create_task(host.check_shutdown(), name="shutdown"))
        task.add_done_callback(stopping.discard)

    loop.add_signal_handler(signal.SIGWINCH, check_shutdown)  # from vastsky-shutdown.service

    def apply(config: Config) -> None:
        host.reconfigure(config)
        xmlrpc.configure(config.xmlrpc)

    loop.add_signal_handler(signal.SIGHUP, lambda: _reload(apply, read))
    try:
        await running
    except asyncio.CancelledError:
        log.info("stopped; attached volumes remain attached")


async def _stop(host: Host, running: "asyncio.Task[None]") -> None:
    try:
        await host.prepare_stop()
    finally:
        running.cancel()


def _reload(apply: Callable[[Config], None], read: Callable[[], Config]) -> None:
    """Reloads the configuration, and reports the end of the reload to systemd in any case."""
    notify(f"RELOADING=1\nMONOTONIC_USEC={time.clock_gettime_ns(time.CLOCK_MONOTONIC) // 1000}")
    try:
        _reload_settings(apply, read)
    finally:
        notify("READY=1")


def _reload_settings(apply: Callable[[Config], None], read: Callable[[], Config]) -> None:
    try:
        config = read()
    except InvalidError as error:
        for mistake in error.message.splitlines():
            log.error("%s", mistake)
        log.error("the configuration was not reloaded; the previous settings remain")
    else:
        logging.getLogger().setLevel(config.log_level.upper())
        apply(config)
        log.info("configuration reloaded")


async def _run(host: Host, xmlrpc: HttpListener, calls: CallClient) -> None:
    """Runs the host's services, and notifies systemd when vastskyd is ready and when it stops."""
    on_bus = asyncio.Event()
    asyncio.get_running_loop().set_exception_handler(ErrorLog())
    try:
        async with calls, asyncio.TaskGroup() as group:
            group.create_task(calls.ended(), name="kernel calls")
            group.create_task(keep_serving(host, tried=on_bus.set), name="bus")
            group.create_task(host.run(), name="host")
            group.create_task(xmlrpc.run(), name="XML-RPC")
            group.create_task(_keep_watchdog(host), name="watchdog")
            await on_bus.wait()  # a D-Bus call that started vastskyd gets its reply only then
            notify("READY=1")
    finally:
        notify("STOPPING=1")


async def _keep_watchdog(host: Host) -> None:
    """Regularly sends the host's status and the watchdog notification to systemd. While a service
    hangs, omits the notification, so that systemd restarts vastskyd."""
    limit_s = watchdog_limit_s(is_fenced=False)
    logged: set[str] = set()
    while True:
        if (wanted_s := watchdog_limit_s(is_fenced=host.is_fenced_if_hung())) != limit_s:
            limit_s = wanted_s
            notify(f"WATCHDOG_USEC={round((limit_s or 0) * 1e6)}")
        stuck = host.stuck()
        for name in stuck.keys() - logged:
            log.critical("%s: hung for %.0f s; waiting for systemd's watchdog", name, stuck[name])
        logged = set(stuck)
        if stuck:
            notify(f"STATUS=stuck: {', '.join(sorted(stuck))}")
        else:
            notify(f"WATCHDOG=1\nSTATUS={_status_text(host)}")
        await asyncio.sleep(limit_s / 3 if limit_s else _STATUS_S)


def _status_text(host: Host) -> str:
    try:
        return _status(host.local())
    except Exception as raised:  # noqa: BLE001  # must not stop the daemon
        return as_vastsky_error("status of this host", raised).message.replace("\n", " ")


def _status(view: LocalView) -> str:
    if not view.node:
        return "not in a cluster"
    manager = "" if view.connected else ", manager unreachable"
    return f"node {view.node} of {view.cluster_name}{manager}"
