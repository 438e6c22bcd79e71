"""Reclaims space in etcd's database when it is full.

At its quota etcd raises an alarm, and each member then refuses all writes until the alarm is taken
back: "Maintenance" in etcd's documentation. Every overwritten value counts until it is compacted,
and the file only becomes smaller when the member is defragmented. Each member does that itself.
"""

import asyncio
import logging
from functools import partial
from typing import Final

from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.store.etcd.followed_records import HEAD
from vastskyd.store.etcd.gateway import Gateway, encoded

log = logging.getLogger(__name__)

_INTERVAL_S: Final = 10.0
# etcd copies the whole database, which has at most 8 GiB.
_DEFRAGMENT_TIMEOUT_S: Final = 600.0
_ALARM: Final = "NOSPACE"


async def watch_space(gateway: Gateway) -> None:
    """Reclaims space whenever this host's member is full. Runs until cancelled."""
    while True:
        try:
            if await asyncio.to_thread(partial(reclaim_space, gateway)):
                log.warning("etcd's database was full: it was compacted and defragmented")
        except VastskyError as error:  # mostly because there is no member here
            log.debug("cannot check etcd's space: %s", error)
        await asyncio.sleep(_INTERVAL_S)


def reclaim_space(gateway: Gateway) -> bool:
    """Returns whether this member had raised the alarm."""
    raised = gateway.call("maintenance/alarm", {"action": "GET"}).get("alarms", [])
    if not raised:
        return False
    header = gateway.call("kv/range", {"key": encoded(HEAD)})["header"]
    own = {"memberID": header["member_id"], "alarm": _ALARM}
    if own not in raised:
        return False
    try:
        request = {"revision": header["revision"], "physical": True}
        gateway.call("kv/compaction", request, _DEFRAGMENT_TIMEOUT_S)
    except ConflictError:  # another member was faster
        pass
    gateway.call("maintenance/defragment", {}, _DEFRAGMENT_TIMEOUT_S)
    gateway.call("maintenance/alarm", {"action": "DEACTIVATE", **own})
    return True
