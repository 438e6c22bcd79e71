"""The export benchmark counts only requests that a server has carried out."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.kernel.loops import flushes
from tests.requirements import require_program, require_root
from tools.bench import export
from tools.bench.nbd_load import Workload, run_load
from vastskyd.model.cluster.records import Encryption

pytestmark = pytest.mark.long
WRITES = Workload("randwrite", 4096, 1)


@pytest.fixture
def devices():
    require_root("create loop devices")
    for program in ("nbdkit", "fio"):
        require_program(program, program)
    with export.disks(1) as found:
        yield found


def test_every_contender_makes_each_write_durable(devices):
    program = (require_program("qemu-storage-daemon", "qemu-system-common"),)
    with (
        ThreadPoolExecutor() as clients,
        export.contenders(program, devices, clients) as contenders,
    ):
        for name, run in contenders.items():
            before = flushes(devices[0])
            sample = run(WRITES, 0.2)
            assert flushes(devices[0]) - before >= 0.9 * 0.2 * sample.requests_per_s > 0, name
            assert sample.cpu_us_per_request > 0, name


def test_failed_requests_are_not_counted(devices):
    too_large = Workload("read", 100 << 20, 1)
    with export.nbdkit(devices, Encryption.NONE) as server, pytest.raises(ConnectionError):
        run_load(too_large, 0.1, server.addresses[0])


def test_cpu_time_is_that_of_the_process():
    assert export.cpu_s(os.getpid()) == pytest.approx(time.process_time(), abs=0.1)
