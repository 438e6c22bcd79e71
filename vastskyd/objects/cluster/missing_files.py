"""Counts the files that the index lists in a set, but that the set lacks.

That follows a restore whose sets do not match its index.
"""

import time
from typing import Final

from vastskyd.objects.index import files
from vastskyd.objects.index.database import Database
from vastskyd.objects.sets.local import LocalSet

_PAGE: Final = 500
_TIME_SHARE: Final = 0.02
_PAUSE_MAX_S: Final = 60.0
_PASS_INTERVAL_S: Final = 86400.0


class MissingFiles:
    def __init__(self, index: Database, own: LocalSet) -> None:
        self._index = index
        self._own = own
        self._after = ""
        self._in_this_pass = 0
        self._in_last_pass = 0
        self._due_s = 0.0

    @property
    def count(self) -> int:
        return max(self._in_this_pass, self._in_last_pass)

    async def check_page(self) -> None:
        """Checks the next files, if that is due. While any is missing, the passes follow each
        other, so that the count falls when its object is deleted or stored again."""
        started_s = time.monotonic()
        if started_s < self._due_s:
            return
        page = await self._index.read(files.in_set, self._own.id, self._after, _PAGE)
        if absent := await self._own.call(self._own.absent, [each.name for each in page]):
            # A file is deleted only after its row, so this omits those of recent deletions.
            self._in_this_pass += len(await self._index.read(files.listed, self._own.id, absent))
        pause_s = min((time.monotonic() - started_s) / _TIME_SHARE, _PAUSE_MAX_S)
        if len(page) == _PAGE:
            self._after = page[-1].name
        else:
            self._after, self._in_last_pass, self._in_this_pass = "", self._in_this_pass, 0
            pause_s = pause_s if self._in_last_pass else _PASS_INTERVAL_S
        self._due_s = started_s + pause_s
