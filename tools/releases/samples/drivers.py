"""Records the names and labels by which the CSI driver and the Proxmox VE plugin find volumes."""

import json
import subprocess
from typing import Any

from tests.drivers.csi_client import BLOCK, MOUNT, SHARED, new_volume, request_for
from tests.sim.cluster import SimCluster
from tests.sim.hypervisors import SimHost
from vastskyd.drivers.csi.controller import Controller
from vastskyd.model.api import requests
from vastskyd.model.units import GIB
from vastskyd.simulator import loop

from .interfaces import TREE

_CLAIMS = (
    new_volume("pvc-1", MOUNT, parameters={"copies": "3"}),
    new_volume("pvc-2", SHARED),
    new_volume("Not a volume name", BLOCK),
)
_PLUGIN = r"""
use v5.36;
use JSON::PP;
$INC{$_} = 1 for qw(JSON.pm PVE/Tools.pm PVE/Storage/Plugin.pm);
sub JSON::import { no strict 'refs'; *{ scalar(caller) . '::decode_json' } = \&decode_json }
sub PVE::Storage::Plugin::new { }
my %found;
sub PVE::Tools::run_command ($command, %options) {
    $found{labels} = [grep { /^--label/ } @$command];
    $options{outfunc}->('{"volumes": [{"name": "s-vm-100-disk-0", "size_bytes": 512}]}');
}
require $ARGV[0];
my $plugin = 'PVE::Storage::Custom::VastskyPlugin';
$found{type} = $plugin->type;
$found{listed} = [map { $_->{volid} } $plugin->list_images('s', {})->@*];
for my $disk (qw(vm-100-disk-0 base-100-disk-1 vm-100-cloudinit vm-100-state-a)) {
    $found{$disk} = [map { scalar $plugin->path({}, $disk, 's', $_) } undef, 'a', '__base__'];
}
print JSON::PP->new->canonical->encode(\%found);
"""


def export() -> dict[str, Any]:
    return {"csi": loop.run(_csi()), "proxmox": proxmox_names()}


def proxmox_names() -> dict[str, Any]:
    command = ("perl", "-e", _PLUGIN, TREE / "packaging/proxmox/VastskyPlugin.pm")
    return json.loads(subprocess.check_output(command, timeout=60))


async def provision(cluster: SimCluster) -> list[str]:
    """Creates volumes and a snapshot as Kubernetes does, or finds them. Returns their handles, in
    which the name replaces the volume's random ID."""
    controller, handles = Controller(SimHost(cluster, "h1")), []
    for claim in _CLAIMS:
        created = await controller.create_volume(request_for("CreateVolume", claim))
        handles.append(created["volume"]["volume_id"])
    fields = {"name": "snapshot-1", "source_volume_id": "pvc-1"}
    answer = await controller.create_snapshot(request_for("CreateSnapshot", fields))
    source = cluster.state_of("pvc-1")
    return [*handles, answer["snapshot"]["snapshot_id"].replace(source.id, source.name)]


async def inventory(cluster: SimCluster) -> list[dict[str, Any]]:
    return [
        {
            "name": each.name,
            "size_bytes": each.size_bytes,
            "shared": each.shared,
            "labels": list(each.labels),
            "snapshots": [snapshot.name for snapshot in each.snapshots],
        }
        for each in (await cluster.ask(requests.ListVolumes())).volumes
    ]


async def _csi() -> dict[str, Any]:
    cluster = SimCluster(1, disk_bytes=GIB)
    await cluster.enrol_all()
    return {"handles": await provision(cluster), "volumes": await inventory(cluster)}
