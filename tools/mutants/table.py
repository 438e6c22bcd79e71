"""All mutants, by promise."""

from tools.mutants import (
    callers,
    connections,
    disks,
    durability,
    epochs,
    invariants,
    maintenance,
    managers,
    mending,
    objects,
    parity,
    progress,
    quorum,
    recovery,
    running,
    stores,
)

MUTANTS = (
    *quorum.MUTANTS,
    *epochs.MUTANTS,
    *durability.MUTANTS,
    *disks.MUTANTS,
    *mending.MUTANTS,
    *callers.MUTANTS,
    *connections.MUTANTS,
    *running.MUTANTS,
    *maintenance.MUTANTS,
    *managers.MUTANTS,
    *invariants.MUTANTS,
    *recovery.MUTANTS,
    *progress.MUTANTS,
    *objects.MUTANTS,
    *stores.MUTANTS,
    *parity.MUTANTS,
)
