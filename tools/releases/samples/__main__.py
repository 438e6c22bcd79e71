"""Writes all samples to a new directory. `python -m tools.releases samples` runs this."""

import os
import runpy
import sys
import tempfile
from pathlib import Path

from vastskyd.model.protocol.levels import LEVEL

from . import cluster, devices, interfaces, protocol, state, streams
from .text import pack, pack_directory, to_json


def main(output: Path, programs: Path, scratch: Path) -> None:
    captured = cluster.capture(LEVEL)
    directory = scratch / "state"
    state.write_directory(captured, directory)
    samples = {
        "state": pack_directory(directory),
        "backup": pack(state.cluster_backup(directory)),
        "etcd": state.etcd_contents(directory, scratch / "etcd"),
        "records": protocol.members(),
        "messages": {method: list(map(pack, pair)) for method, pair in captured.messages.items()},
        "devices": {"desired": pack(captured.desired), **devices.describe(captured.desired)},
        "streams": {name: pack(content) for name, content in streams.export().items()},
        "offered": interfaces.offered(),
    }
    if LEVEL > 1:
        from . import backup_target, object_store, volume_formats  # noqa: PLC0415 - not in 0.3.0

        samples["volumes"] = volume_formats.export(captured.desired, scratch / "keys")
        samples["objects"] = object_store.export(scratch)
        samples["target"] = backup_target.export(scratch / "target", programs)
    if LEVEL > 2:
        from . import drivers  # noqa: PLC0415 - not in 0.4.0

        samples["drivers"] = drivers.export()
    if LEVEL > 4:
        from . import bad_blocks, faults  # noqa: PLC0415 - not in 0.6.0

        samples["bad_blocks"] = bad_blocks.export()
        samples["faults"] = faults.export()
        member = volume_formats.volumes_in(captured.desired)["member"]
        samples["volumes"]["domain_share"] = volume_formats.domain_share(member)
    if LEVEL > 5:
        from . import level_6_faults  # noqa: PLC0415 - not in 0.7.0

        samples["faults"] |= level_6_faults.export()
    if LEVEL > 6:
        from . import claim_share, level_7_faults  # noqa: PLC0415 - not in 0.8.0

        samples["faults"] |= level_7_faults.export()
        samples["drivers"]["csi_share"] = claim_share.export()
    if LEVEL > 7:
        from . import pair  # noqa: PLC0415 - not in 0.9.0

        samples["faults"]["pair"] = pair.export(scratch / "pair")
        samples["group_target"] = backup_target.export_group(scratch / "group", programs)
    if LEVEL > 8:
        from . import block_lists  # noqa: PLC0415 - not in 0.10.0

        samples["block_lists"] = block_lists.export()
    output.mkdir(parents=True)
    for name, sample in samples.items():
        (output / f"{name}.json").write_text(to_json(sample) + "\n")
    (output / "dbus.xml").write_text(interfaces.dbus_xml())


def add_missing_linux_api() -> None:
    """Lets releases before 0.7.0 run on conda's Python. They lack this module, so the current one
    is loaded by its path."""
    runpy.run_path(str(Path(__file__).parents[3] / "vastskyd/missing_linux_api.py"))["add"]()
    # 0.5.0 and 0.6.0 pass this flag to preadv, which accepts only 0 in such a build.
    vars(os).setdefault("RWF_NOWAIT", 0)


if __name__ == "__main__":
    add_missing_linux_api()
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(sys.argv[1]), Path(sys.argv[2]), Path(temporary))
