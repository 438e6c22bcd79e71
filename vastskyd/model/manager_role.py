"""Adds and removes the manager role, the only one that the cluster itself passes between hosts."""

from vastskyd.model.cluster.records import Cluster, Role


def with_manager_role(roles: tuple[Role, ...], is_manager: bool) -> tuple[Role, ...]:
    return tuple(role for role in Role if (is_manager if role is Role.MANAGER else role in roles))


def shares_ca(cluster: Cluster) -> bool:
    """Returns whether other managers may have to sign certificates."""
    return bool(cluster.managers or cluster.new_managers or cluster.standby_manager)
