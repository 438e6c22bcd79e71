"""Sets up Debian's Ceph on two hosts, and maps an RBD image with the kernel client."""

import json
import uuid
from typing import Any

from tools.bench.partners import HEAD, SIZE_MIB, STORE
from tools.cluster.cluster import eventually
from tools.lab.guest import Guest
from tools.lab.host import LabError
from tools.lab.lab import Lab

PACKAGES = ("ceph-mon", "ceph-mgr", "ceph-osd")
_OSDS = {HEAD: 0, STORE: 1}
_PGS = 32
_KEYRING = "/etc/ceph/keyring"
# The manager would load each into an interpreter of its own, which is slow under emulation.
_UNUSED_MODULES = (
    "alerts influx insights localpool mirroring nfs osd_perf_query osd_support prometheus restful"
    " selftest snap_schedule stats telegraf test_orchestrator zabbix"
)
_CONFIGURATION = f"""\
[global]
fsid = {{fsid}}
mon_host = v2:{{address}}:3300
public_network = {{address}}/24
keyring = {_KEYRING}
auth_allow_insecure_global_id_reclaim = false
ms_bind_msgr1 = false
ms_cluster_mode = secure
ms_service_mode = secure
ms_client_mode = secure
osd_pool_default_size = 2
osd_pool_default_pg_autoscale_mode = off
# Otherwise two hosts must report a failure, but only one is left.
mon_osd_min_down_reporters = 1
# The scheduler then assumes an SSD's capacity, rather than that of a starting emulator.
osd_mclock_skip_benchmark = true
# The guests' system disks are small, and one slow request would cause a warning for a day.
mon_data_avail_warn = 5
bluestore_slow_ops_warn_lifetime = 10
mgr_initial_modules = iostat
mgr_disabled_modules = {_UNUSED_MODULES}
"""
_MONITOR = f"""\
set -e
key() {{{{ ceph-authtool {_KEYRING} --gen-key -n "$@"; }}}}
key mon. --create-keyring --cap mon 'allow *'
key client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
key mgr.a --cap mon 'allow profile mgr' --cap osd 'allow *' --cap mds 'allow *'
for osd in osd.0 osd.1; do
    key $osd --cap mon 'allow profile osd' --cap mgr 'allow profile osd' --cap osd 'allow *'
done
chown ceph {_KEYRING}
monmaptool --create --fsid {{fsid}} --addv a '[v2:{{address}}:3300]' /run/monmap
install -d -o ceph -g ceph /var/lib/ceph/mon/ceph-a /var/lib/ceph/mgr/ceph-a
ceph-mon --mkfs -i a --monmap /run/monmap --setuser ceph --setgroup ceph
install -o ceph -m 600 {_KEYRING} /var/lib/ceph/mon/ceph-a/keyring
systemctl start ceph-mon@a
"""
# As packaged, the manager's modules do not load: bcrypt, which only hashes passwords, refuses
# subinterpreters, and most lack NOTIFY_TYPES. Each would also compile the shared files again.
_MANAGER = """\
set -e
cd /usr/share/ceph/mgr
sed -i '/^import bcrypt$/d' mgr_util.py
echo 'MgrModule.NOTIFY_TYPES = []' >>mgr_module.py
python3 -m compileall -q *.py orchestrator
systemctl start ceph-mgr@a
"""
_OSD = """\
set -e
mkdir -p /run/udev/rules.d
echo 'KERNEL=="nvme*n1", OWNER="ceph"' >/run/udev/rules.d/90-osd.rules
udevadm control --reload
chown ceph {disk}
install -d -o ceph -g ceph /var/lib/ceph/osd/ceph-{number}
ln -s {disk} /var/lib/ceph/osd/ceph-{number}/block
ceph-osd -i {number} --mkfs --osd-uuid {uuid} --setuser ceph --setgroup ceph \
    --bluestore-fsck-on-mkfs=false
systemctl start ceph-osd@{number}
"""
# Without `notrim`, mkfs would deallocate the filled image.
_IMAGE = f"rbd create -s {SIZE_MIB}M bench && rbd map bench -o ms_mode=secure,notrim"
# The program `ceph` needs many seconds of an emulated CPU for each command.
_CLIENT = """\
import json, rados, sys
with rados.Rados(conffile="") as cluster:
    for command in sys.argv[1:]:
        status, output, message = cluster.mon_command(command, b"")
        if status:
            sys.exit(f"{command}: {message}")
        print(json.dumps(output.decode()))
"""


def _command(prefix: str, **arguments: object) -> str:
    return json.dumps({"prefix": prefix, "format": "json", **arguments})


def _ask(lab: Lab, *commands: str) -> list[Any]:
    """Sends the commands to the monitor, and returns their results."""
    lines = lab[HEAD].run(["python3", "-c", _CLIENT, *commands], 300).stdout.splitlines()
    return [json.loads(json.loads(line).strip() or "null") for line in lines]


def start(lab: Lab, disk: str) -> str:
    """Starts an OSD on this disk of each host. Returns the image's device on the head."""
    _start_monitor(lab)
    _start_osds(lab, disk)
    _create_pool(lab)
    return lab[HEAD].run(_IMAGE, 300).stdout.strip()


def _start_monitor(lab: Lab) -> None:
    names = {"fsid": uuid.uuid4(), "address": lab[HEAD].address()}
    for guest in lab.guests.values():
        guest.put("/etc/ceph/ceph.conf", _CONFIGURATION.format(**names).encode())
    lab[HEAD].run(_MONITOR.format(**names), 300)
    lab[STORE].put(_KEYRING, lab[HEAD].get(_KEYRING))


def _start_osds(lab: Lab, disk: str) -> None:
    uuids = {number: str(uuid.uuid4()) for number in _OSDS.values()}

    def start_osd(guest: Guest) -> None:
        number = _OSDS[guest.name]
        guest.run(_OSD.format(disk=guest.disk_link(disk), number=number, uuid=uuids[number]), 300)

    _ask(lab, *(_command("osd new", uuid=each, id=number) for number, each in uuids.items()))
    lab[HEAD].run(_MANAGER, 120)
    lab.each(start_osd)


def _create_pool(lab: Lab) -> None:
    _ask(
        lab,
        _command("osd primary-affinity", id=_OSDS[STORE], weight=0.0),
        _command("osd pool create", pool="rbd", pg_num=_PGS),
        _command("osd pool application enable", pool="rbd", app="rbd"),
    )


def await_health(lab: Lab) -> None:
    def is_healthy() -> bool:
        (status,) = _ask(lab, _command("status"))
        states = [each["state_name"] for each in status["pgmap"].get("pgs_by_state", ())]
        if status["health"]["status"] != "HEALTH_OK" or states != ["active+clean"]:
            raise LabError(f"{status['health']}, {states}")
        return True

    eventually("Ceph is healthy", is_healthy, 90)


def start_epochs(lab: Lab) -> list[int]:
    """Returns the epoch since which each OSD is up. It changes if the OSD drops out and returns."""
    (osd_map,) = _ask(lab, _command("osd dump"))
    return [each["up_from"] for each in osd_map["osds"]]


def describe(lab: Lab) -> str:
    """Returns the version, and the kind of disk, which selects many of BlueStore's defaults."""
    (osds,) = _ask(lab, _command("osd metadata"))
    kinds = " and ".join(each["bluestore_bdev_type"] for each in osds)
    return f"Ceph {osds[0]['ceph_version_short']}, BlueStore on {kinds}"
