"""A sample host identity."""

from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ClusterId, NodeId

IDENTITY = Identity(
    cluster=ClusterId("c" * 16),
    cluster_name="lab",
    node=NodeId("store1"),
    roles=(Role.STORAGE, Role.HEAD),
    addresses=("10.0.1.7", "10.0.2.7"),
    port=8884,
    rack="r1",
    manager=NodeId("man1"),
    manager_addresses=("10.0.1.1",),
    manager_port=8884,
)
