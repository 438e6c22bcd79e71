"""Formats a session's settings as an open-iscsi node record, as `iscsiadm -m node` shows it.

Omitted settings get open-iscsi's built-in defaults, not those of iscsid.conf.
"""

from vastskyd.model.device_names import PathName
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.transports.iscsi import names

PORTAL_GROUP = 1
# Pings let sockets.py detect a silent target on an idle connection too. Their answers can wait
# behind writes, because LIO reads nothing while the disk's queue is full (iscsit_execute_cmd).
_PING_S = 1
_LOGIN_TIMEOUT_S = 5
_LOGOUT_TIMEOUT_S = 2
# How long the target has to confirm an abort. It cannot while the disk holds the request; the
# session is then dropped, which ends the wait.
_ABORT_TIMEOUT_S = 0


def format_record(path: PathName, endpoint: Endpoint, export_name: str, timeout_s: int) -> str:
    """Returns the node record.

    A disconnected session fails its I/O at once, since device-mapper queues it.
    """
    settings = {
        "node.name": names.target_name(path.extent, path.epoch),
        "node.tpgt": PORTAL_GROUP,
        "node.startup": "manual",
        "iface.iscsi_ifacename": "default",
        "iface.transport_name": "tcp",
        "iface.initiatorname": names.initiator_name(path),
        "node.session.initial_login_retry_max": 1,
        "node.session.scan": "auto",
        "node.session.auth.authmethod": "CHAP",
        "node.session.auth.username": names.HEAD_USER,
        "node.session.auth.password": export_name,
        "node.session.auth.username_in": names.TARGET_USER,
        "node.session.auth.password_in": names.target_secret(export_name),
        "node.session.timeo.replacement_timeout": 0,
        "node.session.err_timeo.abort_timeout": _ABORT_TIMEOUT_S,
        "node.session.err_timeo.lu_reset_timeout": _ABORT_TIMEOUT_S,
        "node.session.err_timeo.tgt_reset_timeout": _ABORT_TIMEOUT_S,
        "node.conn[0].address": endpoint.address,
        "node.conn[0].port": endpoint.port,
        "node.conn[0].timeo.login_timeout": _LOGIN_TIMEOUT_S,
        "node.conn[0].timeo.logout_timeout": _LOGOUT_TIMEOUT_S,
        "node.conn[0].timeo.noop_out_interval": _PING_S,
        "node.conn[0].timeo.noop_out_timeout": max(_PING_S, timeout_s - _PING_S),
    }
    lines = (f"{name} = {value}\n" for name, value in settings.items())
    return "".join(("# BEGIN RECORD\n", *lines, "# END RECORD\n"))
