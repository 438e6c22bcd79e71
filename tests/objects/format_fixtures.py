"""Unpacks the stored sample of the object store's format."""

import base64
import json
import zlib
from pathlib import Path

SAMPLE = Path(__file__).with_name("format-1.json")


def unpack(directory):
    for name, encoded in json.loads(SAMPLE.read_text()).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(zlib.decompress(base64.b64decode(encoded)))
