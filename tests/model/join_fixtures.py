"""Files of an offline domain join."""

import base64
from pathlib import Path

FILE = Path(__file__).with_name("docs.join")
"""Written by `net offlinejoin provision` for DOCS in a test domain, ad.test at 192.0.2.2."""
TEXT = FILE.read_text("utf-16").rstrip("\0")
PASSWORD = base64.b64decode(TEXT)[256:264].decode("utf-16-le")
"""Its beginning."""


def edited(old: str, new: str) -> str:
    """Returns the text with a string replaced by another of the same length."""
    data = base64.b64decode(TEXT).replace(old.encode("utf-16-le"), new.encode("utf-16-le"))
    return base64.b64encode(data).decode()
