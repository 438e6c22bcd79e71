import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.objects.cluster.units import Site
from tests.waiting import HANG_LIMIT_S
from vastskyd.services import objects


@pytest.fixture
def site(monkeypatch):
    """Not below tmp_path, which only its owner can enter, and which is too long for sockets."""
    monkeypatch.setattr(objects, "READY_WAIT_S", 2 * HANG_LIMIT_S)
    with tempfile.TemporaryDirectory(prefix="vastsky-") as name, closing(Site(Path(name))) as made:
        made.cores = 4  # so that the front has one worker on every machine
        yield made
        made.print_logs()
