"""Parses and renders the XML documents of the S3 API."""

import re
from collections.abc import Sequence
from typing import NoReturn
from xml.parsers import expat

from vastskyd.objects.s3.errors import S3Error, unsupported

DEPTH_MAX = 8
ELEMENTS_MAX = 50_000  # 10,000 parts, each with a number, an ETag and a checksum
ATTRIBUTES_MAX = 4
TOKEN_BYTES_MAX = 16 * 1024
NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"

# Expat reports a tag only after it has collected all of its attributes.
_LONG_TOKEN = re.compile(b"<[^<]{%d}" % TOKEN_BYTES_MAX)
_NEUTRAL_ATTRIBUTE = re.compile("xmlns(:.+)?|.+:(type|schemaLocation)")
_BLANKS = " \t\r\n"

type Content = str | bytes | int | bool | Sequence[tuple[str, Content]] | None
type Children = list[tuple[str, Content]]


class Element:
    __slots__ = ("children", "name", "text")

    def __init__(self, name: str) -> None:
        self.name = name
        self.text = ""
        self.children: tuple[()] | list[Element] = ()

    def all(self, name: str) -> list["Element"]:
        self.refuse_text()
        return [child for child in self.children if child.name == name]

    def find(self, name: str) -> "Element | None":
        found = self.all(name)
        if len(found) > 1:
            raise malformed(f"{self.name} has more than one {name}")
        return found[0] if found else None

    def child(self, name: str) -> "Element":
        found = self.find(name)
        if found is None:
            raise malformed(f"{self.name} has no {name}")
        return found

    def optional(self, name: str) -> str | None:
        return None if self.find(name) is None else self.required(name)

    def required(self, name: str) -> str:
        return self.child(name).only().text

    def integer(self, name: str) -> int | None:
        text = self.optional(name)
        if text is not None and not re.fullmatch(r"-?[0-9]{1,18}", text.strip()):
            raise malformed(f"{name} is not an integer")
        return None if text is None else int(text)

    def boolean(self, name: str) -> bool:
        text = (self.optional(name) or "false").strip().lower()
        if text not in ("true", "false"):
            raise malformed(f"{name} is neither true nor false")
        return text == "true"

    def only(self, *names: str) -> "Element":
        """Refuses other children, which would request a feature that is then ignored."""
        if names:
            self.refuse_text()
        for child in self.children:
            if child.name not in names:
                raise unsupported(f"The element {child.name[:64]} in {self.name}")
        return self

    def refuse_text(self) -> None:
        if self.text.strip(_BLANKS):
            raise malformed(f"{self.name[:64]} contains text where elements are expected")


def malformed(reason: str) -> S3Error:
    return S3Error("MalformedXML", f"The XML is invalid: {reason}.")


def parse(data: bytes, *roots: str) -> Element:
    """Parses a document whose root has one of the given names. Namespaces are ignored."""
    if _LONG_TOKEN.search(data):
        raise malformed(f"a tag with its text exceeds {TOKEN_BYTES_MAX} bytes")
    top = Element("The document")
    stack = [top]
    count = 0

    def start(name: str, attributes: dict[str, str]) -> None:
        nonlocal count
        count += 1
        if count > ELEMENTS_MAX or len(stack) > DEPTH_MAX:
            raise malformed("it has too many elements, or they are nested too deeply")
        if len(attributes) > ATTRIBUTES_MAX or not all(
            map(_NEUTRAL_ATTRIBUTE.fullmatch, attributes)
        ):
            raise malformed(f"{name[:64]} has unexpected attributes")
        element, parent = Element(name.rpartition(":")[2]), stack[-1]
        if parent.children:
            parent.children.append(element)
        else:
            parent.refuse_text()
            parent.children = [element]
        stack.append(element)

    def characters(text: str) -> None:
        element = stack[-1]
        if element.children:
            element.text = text
            element.refuse_text()
        else:
            element.text += text

    def doctype(*_: object) -> NoReturn:
        raise malformed("document type declarations and entities are not allowed")

    parser = expat.ParserCreate("utf-8")
    parser.buffer_size = len(data) + 1  # delivers each text in one call
    parser.buffer_text = True
    parser.StartElementHandler = start
    parser.EndElementHandler = lambda _: stack.pop()
    parser.CharacterDataHandler = characters
    parser.StartDoctypeDeclHandler = doctype
    try:
        parser.Parse(data, True)
    except expat.ExpatError as error:
        raise malformed(str(error)) from None
    root = next(iter(top.children))
    if root.name not in roots:
        raise malformed(f"the root element is not {roots[0]}")
    return root


_UNQUALIFIED = ("Error", "PostResponse")
_SPECIAL = re.compile('[&<>"\x00-\x1f\ud800-\udfff\ufffe\uffff]')
_ESCAPES = {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;"}
_ESCAPES |= {character: f"&#x{ord(character):x};" for character in "\t\n\r"}


def _replace(match: re.Match[str]) -> str:
    return _ESCAPES.get(match[0], "\ufffd")


def _reference(match: re.Match[str]) -> str:
    return _ESCAPES.get(match[0]) or f"&#x{ord(match[0]):x};"


def _render(children: Sequence[tuple[str, Content]], output: list[str]) -> None:
    for tag, content in children:
        if isinstance(content, str):
            output.append(f"<{tag}>{_SPECIAL.sub(_replace, content)}</{tag}>")
        elif isinstance(content, int):
            output.append(f"<{tag}>{str(content).lower()}</{tag}>")
        elif isinstance(content, bytes):
            text = _SPECIAL.sub(_reference, content.decode(errors="replace"))
            output.append(f"<{tag}>{text}</{tag}>")
        elif content is not None:
            output.append(f"<{tag}>")
            _render(content, output)
            output.append(f"</{tag.partition(' ')[0]}>")


def render(root: str, content: str | Children) -> bytes:
    """Renders a document. Children whose content is None are omitted, and the tag of one with
    children may include attributes.

    In a `str`, characters that XML 1.0 forbids become U+FFFD. In `bytes`, which is for keys in
    listings, they become character references as in Amazon S3: a parser error makes the client
    ask for URL encoding, whereas a replacement would name a different key."""
    output = ['<?xml version="1.0" encoding="UTF-8"?>\n']
    output.append(f"<{root}>" if root in _UNQUALIFIED else f'<{root} xmlns="{NAMESPACE}">')
    if isinstance(content, str):
        output.append(_SPECIAL.sub(_replace, content))
    else:
        _render(content, output)
    output.append(f"</{root}>")
    return "".join(output).encode()
