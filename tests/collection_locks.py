"""A pytest plugin that keeps the workers of pytest-xdist from filling the same caches at once.

Each worker collects all tests, in the same order. In a fresh clone, most of that time goes into
compiling modules. With a lock for each step, one worker compiles and the others read its bytecode.
"""

import fcntl
from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from zlib import crc32

import pytest


@contextmanager
def _locked(config: pytest.Config, step: str) -> Iterator[None]:
    # The workers' temporary directories have a common parent, which belongs to this run.
    with Path(config.option.basetemp).with_name("collection.lock").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX, 1, crc32(step.encode()))
        yield


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    with _locked(collector.config, collector.nodeid):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config) -> Generator[None, object, object]:
    """In this hook, Hypothesis parses all of vastskyd and caches its constants."""
    with _locked(config, "constants"):
        return (yield)
