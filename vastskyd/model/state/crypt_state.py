"""Defines the desired state of an encrypted volume's dm-crypt device."""

from vastskyd.model.record import SparseRecord


class CryptSpec(SparseRecord):
    """How a host unlocks an encrypted volume."""

    key_id: str
    format: bool = False
    """Write a LUKS header with `sector_bytes`, unless the volume has one."""
    sector_bytes: int = 0
