"""Stores exact bytes, directories and values as text."""

import base64
import json
import zlib
from pathlib import Path
from typing import Any


def pack(content: bytes) -> str:
    return base64.b64encode(zlib.compress(content, 9)).decode()


def unpack(text: str) -> bytes:
    return zlib.decompress(base64.b64decode(text))


def pack_directory(directory: Path) -> dict[str, dict[str, str]]:
    return {
        str(path.relative_to(directory)): {"link": str(path.readlink())}
        if path.is_symlink()
        else {"content": pack(path.read_bytes())}
        for path in sorted(directory.rglob("*"))
        if not path.is_dir()
    }


def unpack_directory(files: dict[str, dict[str, str]], directory: Path) -> None:
    for name, file in files.items():
        path = directory / name
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        if "link" in file:
            path.symlink_to(file["link"])
        else:
            path.touch(mode=0o600)
            path.write_bytes(unpack(file["content"]))


def to_json(value: Any, depth: int = 2) -> str:
    """Returns JSON with one line for each member of the outer `depth` objects."""
    if not depth or not isinstance(value, dict):
        return json.dumps(value)
    lines = (f"{json.dumps(key)}: {to_json(each, depth - 1)}" for key, each in value.items())
    return "{\n" + ",\n".join(lines) + "\n}"
