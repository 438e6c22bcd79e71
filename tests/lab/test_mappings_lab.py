"""A guest can run a process with more pages than the host's default limit on mappings."""

import pytest

from tests.lab.fixtures import LabFactory

pytestmark = pytest.mark.lab
PAGES = 80_000
# Each page that is only read maps the zero page, so the host cannot merge their mappings.
READ_PAGES = (
    f"import mmap; memory = mmap.mmap(-1, {PAGES} * 4096, mmap.MAP_PRIVATE, mmap.PROT_READ);"
    " print(memory[::4096].count(0))"
)


def test_a_process_with_many_scattered_pages_ends(lab_factory: LabFactory) -> None:
    guest = lab_factory({"store1": []})["store1"]
    assert int(guest.run(f"python3 -c '{READ_PAGES}'", 120).stdout) == PAGES
