"""The configuration of Corosync, DRBD and Pacemaker, after "Clusters from Scratch" (3.0) and
"Integrating DRBD with Pacemaker clusters" in the DRBD 8.4 User's Guide.

Intervals are those of these guides, and timeouts those that the agents advise, as `pcs` sets them.
"""

from collections.abc import Mapping, Sequence
from xml.sax.saxutils import quoteattr

from tools.bench.failover.layouts import FileSystem, Layout
from tools.lab.network import address
from tools.lab.power import AGENT

INITIAL_BAN = "initial-ban"

_COROSYNC = """\
totem {{
    version: 2
    cluster_name: bench
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
}}
quorum {{
    provider: corosync_votequorum
    two_node: {two_node}
}}
logging {{
    to_syslog: yes
}}
nodelist {{
{nodes}}}
"""
_COROSYNC_NODE = """\
    node {{
        name: {host}
        nodeid: {id}
        ring0_addr: {first}
        ring1_addr: {second}
    }}
"""
_DRBD = """\
resource {name} {{
    device minor {minor};
    meta-disk internal;
    net {{ protocol C; }}
{hosts}}}
"""
_DRBD_HOST = "    on {host} {{ disk {disk}-part{part}; address {address}:{port}; }}\n"
_FIRST_DRBD_PORT = 7789
# The agent Filesystem would take /dev/drbd10 for a bind mount of /dev/drbd1, and unmount both.
_FIRST_MINOR = 100

# The default action, a reboot, would take longer, and the booting guest would compete for the CPUs.
# Other work on this machine raises a guest's load average, at which Pacemaker would slow down.
_CIB = """\
<configuration>
  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
      <nvpair id="stonith-action" name="stonith-action" value="off"/>
      <nvpair id="load-threshold" name="load-threshold" value="0%"/>
    </cluster_property_set>
  </crm_config>
  <nodes>{nodes}</nodes>
  <resources>{resources}</resources>
  <constraints>{constraints}</constraints>
  <rsc_defaults>
    <meta_attributes id="defaults">
      <nvpair id="stickiness" name="resource-stickiness" value="100"/>
    </meta_attributes>
  </rsc_defaults>
</configuration>
"""
_FENCE_DEVICE = """
<primitive id="fence-{host}" class="stonith" type="{agent}">
  <instance_attributes id="fence-{host}-options">{options}</instance_attributes>
  <operations><op id="fence-{host}-monitor" name="monitor" interval="60s"/></operations>
</primitive>
"""
_RESOURCES = """
<clone id="replicas-{name}">
  <meta_attributes id="replicas-{name}-meta">
    <nvpair id="{name}-promotable" name="promotable" value="true"/>
    <nvpair id="{name}-promoted-max" name="promoted-max" value="1"/>
    <nvpair id="{name}-promoted-node-max" name="promoted-node-max" value="1"/>
    <nvpair id="{name}-clone-max" name="clone-max" value="2"/>
    <nvpair id="{name}-clone-node-max" name="clone-node-max" value="1"/>
    <nvpair id="{name}-notify" name="notify" value="true"/>
  </meta_attributes>
  <primitive id="drbd-{name}" class="ocf" provider="linbit" type="drbd">
    <instance_attributes id="drbd-{name}-options">
      <nvpair id="drbd-{name}-resource" name="drbd_resource" value="{name}"/>
    </instance_attributes>
    <operations>
      <op id="drbd-{name}-primary" name="monitor" interval="29s" role="Promoted"/>
      <op id="drbd-{name}-secondary" name="monitor" interval="31s" role="Unpromoted"/>
      <op id="drbd-{name}-start" name="start" interval="0s" timeout="240s"/>
      <op id="drbd-{name}-promote" name="promote" interval="0s" timeout="90s"/>
      <op id="drbd-{name}-demote" name="demote" interval="0s" timeout="90s"/>
      <op id="drbd-{name}-notify" name="notify" interval="0s" timeout="90s"/>
      <op id="drbd-{name}-stop" name="stop" interval="0s" timeout="100s"/>
    </operations>
  </primitive>
</clone>
<group id="service-{name}">
  <primitive id="mount-{name}" class="ocf" provider="heartbeat" type="Filesystem">
    <instance_attributes id="mount-{name}-options">
      <nvpair id="mount-{name}-device" name="device" value="/dev/drbd{minor}"/>
      <nvpair id="mount-{name}-directory" name="directory" value="{directory}"/>
      <nvpair id="mount-{name}-fstype" name="fstype" value="ext4"/>
    </instance_attributes>
    <operations>
      <op id="mount-{name}-monitor" name="monitor" interval="20s" timeout="40s"/>
      <op id="mount-{name}-start" name="start" interval="0s" timeout="60s"/>
      <op id="mount-{name}-stop" name="stop" interval="0s" timeout="60s"/>
    </operations>
  </primitive>
  <primitive id="address-{name}" class="ocf" provider="heartbeat" type="IPaddr2">
    <instance_attributes id="address-{name}-options">
      <nvpair id="address-{name}-ip" name="ip" value="{address}"/>
      <nvpair id="address-{name}-netmask" name="cidr_netmask" value="24"/>
    </instance_attributes>
    <operations>
      <op id="address-{name}-monitor" name="monitor" interval="30s"/>
    </operations>
  </primitive>
</group>
"""
_DEPENDENCIES = """
<rsc_colocation id="{name}-on-primary" score="INFINITY"
    rsc="service-{name}" with-rsc="replicas-{name}" with-rsc-role="Promoted"/>
<rsc_order id="{name}-after-promotion"
    first="replicas-{name}" first-action="promote" then="service-{name}" then-action="start"/>
"""
# A fence device that has to move would start its agent twice during the measurement.
_ONLY_VOTES = """
<rsc_location id="{host}-fences" node="{host}" score="INFINITY" rsc-pattern="^fence-"/>
<rsc_location id="{host}-only-votes" node="{host}" score="-INFINITY"
    rsc-pattern="^(replicas|service)-" resource-discovery="never"/>
"""
_FENCED_BY_OTHER = """
<rsc_location id="{host}-fenced-by-other" node="{host}" score="-INFINITY" rsc="fence-{host}"/>
"""
# The delay of the guide's final configuration. It lets this host win when only the network fails.
_FAVOURED = {"pcmk_delay_base": "5s"}
_NOT_PROMOTED = """
<rsc_location id="{id}" node="{host}" score="-INFINITY" rsc-pattern="^replicas-" role="Promoted"/>
"""


def directory(file_system: FileSystem) -> str:
    return f"/srv/{file_system.name}"


def corosync(layout: Layout) -> str:
    nodes = (
        _COROSYNC_NODE.format(host=host, id=n + 1, first=address("A", n), second=address("B", n))
        for n, host in enumerate(layout.hosts)
    )
    return _COROSYNC.format(nodes="".join(nodes), two_node=int(layout.is_pair))


def drbd(layout: Layout, file_system: FileSystem, disks: Mapping[str, str]) -> str:
    """`disks` has the link to each head's disk, which has a partition for each file system."""
    name, port = file_system.name, _FIRST_DRBD_PORT + file_system.number
    part = file_system.number + 1
    hosts = (
        _DRBD_HOST.format(
            host=host, disk=disks[host], part=part, address=address("A", number), port=port
        )
        for number, host in enumerate(layout.hosts)
        if host in layout.heads
    )
    return _DRBD.format(name=name, minor=_FIRST_MINOR + file_system.number, hosts="".join(hosts))


def _fence_device(host: str, options: Mapping[str, str]) -> str:
    pairs = (
        f'<nvpair id="fence-{host}-{name}" name="{name}" value={quoteattr(value)}/>'
        for name, value in {**options, "pcmk_host_list": host}.items()
    )
    return _FENCE_DEVICE.format(host=host, agent=AGENT, options="".join(pairs))


def cib(
    layout: Layout, file_systems: Sequence[FileSystem], fences: Mapping[str, Mapping[str, str]]
) -> str:
    """`fences` has the fence agent's options for each host. The constraint INITIAL_BAN makes the
    file systems start on the survivor."""
    nodes = [f'<node id="{n}" uname="{host}"/>' for n, host in enumerate(layout.hosts, 1)]
    constraints = [_NOT_PROMOTED.format(id=INITIAL_BAN, host=layout.failing)]
    if layout.is_pair:
        fences = {**fences, layout.hosts[0]: {**fences[layout.hosts[0]], **_FAVOURED}}
        constraints += [_FENCED_BY_OTHER.format(host=host) for host in layout.hosts]
    resources = [_fence_device(host, options) for host, options in fences.items()]
    constraints += [_ONLY_VOTES.format(host=h) for h in layout.hosts if h not in layout.heads]
    for each in file_systems:
        names = {"name": each.name, "minor": _FIRST_MINOR + each.number, "address": each.address}
        resources.append(_RESOURCES.format(directory=directory(each), **names))
        constraints.append(_DEPENDENCIES.format(**names))
    return _CIB.format(
        nodes="".join(nodes), resources="".join(resources), constraints="".join(constraints)
    )
