"""Keeps this host's cluster keys as encrypted systemd credentials, one file for each key.

systemd-creds binds a file to the host's credential secret, and to its TPM if it has one. vastskyd's
sandbox reaches neither, so systemd runs the program. The unit does not load these credentials
itself: a key that the TPM no longer releases must not keep the other volumes from starting.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from vastskyd.kernel import subprocesses
from vastskyd.model.cluster.keys import id_of_key, is_key_id
from vastskyd.model.errors import DeniedError, VastskyError

log = logging.getLogger(__name__)

BY_SYSTEMD = subprocesses.piped()
TIMEOUT_S = 30.0
RETRY_S = 60.0


class KeyFiles:
    """`write` durably replaces files in a directory. `launcher` precedes each command."""

    def __init__(
        self,
        directory: Path,
        write: Callable[[Path, Mapping[str, str]], None],
        launcher: Sequence[str] = BY_SYSTEMD,
    ) -> None:
        self._directory = directory
        self._write = write
        self._launcher = launcher
        self._stored = {path.name for path in directory.glob("*") if is_key_id(path.name)}
        self._keys: dict[str, str] = {}
        self._failed: set[str] = set()

    def ids(self) -> tuple[str, ...]:
        """Returns the stored keys, except those that could not be decrypted."""
        return tuple(sorted(self._stored - self._failed))

    async def store(self, key: str) -> None:
        key_id = id_of_key(key)
        credential = await self._run("encrypt", key_id, key)
        await asyncio.to_thread(self._write, self._directory, {key_id: credential})
        self._keys[key_id] = key
        self._stored.add(key_id)
        self._failed.discard(key_id)

    async def key(self, key_id: str) -> str:
        """Raises DeniedError if the key is missing or cannot be decrypted."""
        if key_id in self._stored and key_id not in self._keys:
            await self._decrypt(key_id)
        if key_id not in self._keys:
            state = "cannot be decrypted" if key_id in self._stored else "is not loaded"
            raise DeniedError(f"key {key_id} {state}", hint="run `vastskyctl cluster key load`")
        return self._keys[key_id]

    async def decrypt_all(self) -> None:
        """Returns when all keys are in memory, so that a failover meets no surprise."""
        while True:
            for key_id in sorted(self._stored - self._keys.keys()):
                await self._decrypt(key_id)
            if not self._failed:
                return
            await asyncio.sleep(RETRY_S)

    async def _decrypt(self, key_id: str) -> None:
        try:
            credential = (self._directory / key_id).read_text(encoding="ascii")
            self._keys[key_id] = await self._run("decrypt", key_id, credential)
        except (VastskyError, OSError, UnicodeDecodeError) as error:
            if key_id not in self._failed and key_id not in self._keys:
                log.error("key %s cannot be decrypted; load it again: %s", key_id, error)
                self._failed.add(key_id)
        else:
            self._failed.discard(key_id)

    async def _run(self, verb: str, key_id: str, text: str) -> str:
        """Runs systemd-creds. It authenticates the name, so a file cannot yield another key."""
        # By default systemd 257 binds it to PCR 7, which a Secure Boot update changes.
        options = (f"--name=vastsky.key-{key_id}", "--tpm2-pcrs=")
        argv = (*self._launcher, "systemd-creds", *options, verb, "-", "-")
        return (await subprocesses.run(argv, TIMEOUT_S, text=text)).output.strip()
