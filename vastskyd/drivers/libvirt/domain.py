"""Finds the volumes in the XML description of a libvirt domain."""

import posixpath
import re
from typing import NamedTuple
from xml.etree import ElementTree

from vastskyd.model.errors import InvalidError
from vastskyd.model.units import MIB

XML_MAX_BYTES = 32 * MIB
# The links of rules.d/56-vastsky.rules, except those of snapshots and partitions.
_LINK = re.compile(
    r"/dev/(?:vastsky/by-id/|disk/by-id/vastsky-(?:guest-)?)([0-9a-f]{24})|/dev/vastsky/([^/@]+)"
)


class Domain(NamedTuple):
    """`volumes` maps each name or id to whether guests on other hosts may use it as well."""

    name: str
    volumes: dict[str, bool]


def parse_domain(text: bytes) -> Domain:
    """Raises InvalidError if the text is not a domain."""
    if len(text) > XML_MAX_BYTES:
        raise InvalidError(f"the XML of the domain is larger than {XML_MAX_BYTES // MIB} MiB")
    try:
        root = ElementTree.fromstring(text)  # noqa: S314 - libvirt has generated it
    except ElementTree.ParseError as error:
        raise InvalidError(f"the input is not the XML of a domain: {error}") from None
    name = root.findtext("name", "")
    if root.tag != "domain" or not name or "/" in name:
        raise InvalidError("the input is not the XML of a domain")
    volumes: dict[str, bool] = {}
    for disk in (*root.iterfind("devices/disk"), *root.iterfind("os/nvram")):
        is_sharable = disk.find("shareable") is not None or disk.find("readonly") is not None
        sources = [(each, is_sharable) for each in disk.iterfind("source")]
        sources += [(each, is_sharable) for each in disk.iterfind("mirror/source")]
        sources += [(each, True) for each in disk.iterfind(".//backingStore/source")]
        # The external data file of a qcow2 image is opened as the image is.
        sources += [
            (each, mode) for image, mode in sources for each in image.iterfind("dataStore/source")
        ]
        for source, beside in sources:
            if link := _LINK.fullmatch(posixpath.normpath(source.get("dev", ""))):
                volume = link[1] or link[2]
                volumes[volume] = beside and volumes.get(volume, True)
    return Domain(name, volumes)
