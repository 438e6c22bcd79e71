"""Adapts the manual to MkDocs, and writes a search index that works without a web server."""

import html
import json
import re
import textwrap
from pathlib import Path
from typing import Any

_FENCE = re.compile(r"^(```.*?^```\n)", re.M | re.S)
_NESTED_FENCE = re.compile(r"^   ```\w*\n(.*?)^   ```\n|^   (?=\S)|^     (?=\S)", re.M | re.S)
_HEADING = re.compile(r'<h\d id="(.+?)">(.*?)<a class="headerlink".*?</h\d>', re.S)

_CHANGELOG = Path(__file__).parents[1] / "debian/changelog"
_CHANGELOG_MARK = "<!-- The HTML manual replaces the rest of this page with the entries. -->"
_RELEASE = re.compile(r"^vastskyd \((.+?)\).*?\n(.*?)^ -- .*?>  \w+, (\d+ \w+ \d+)", re.M | re.S)

_sections: list[dict[str, str]] = []


def on_config(config: Any) -> None:
    index = Path(config["docs_dir"], "index.md").read_text()
    chapters = re.findall(r"^## (.+)\n\n((?:- .+\n)+)", index, re.M)
    config["nav"] = [
        "index.md",
        *(
            {chapter: [{title: path} for title, path in re.findall(r"\[(.+)\]\((.+)\)", pages)]}
            for chapter, pages in chapters
        ),
    ]
    _sections.clear()


def on_page_markdown(markdown: str, **_: Any) -> str:
    if _CHANGELOG_MARK in markdown:
        return markdown.partition(_CHANGELOG_MARK)[0] + _changelog()
    parts = _FENCE.split(markdown)
    for number in range(0, len(parts), 2):
        parts[number] = _NESTED_FENCE.sub(_indent_list_item, parts[number])
        if markdown.startswith("% "):  # a man page, whose sections are top-level headings
            parts[number] = re.sub(r"^(?=#{1,2} )", "#", parts[number], flags=re.M)
    return re.sub(r"\A% (\S+).*", r"# \1", "".join(parts))


def _changelog() -> str:
    """Converts Debian's changelog, which is plain text with two levels of lists, to Markdown."""
    sections = []
    for version, changes, date in _RELEASE.findall(_CHANGELOG.read_text()):
        unwrapped = re.sub(r"\n {4,}(?!- )(?=\S)", " ", changes)
        items = re.sub(r"^  \* ", "- ", unwrapped, flags=re.M)
        escaped = re.sub(r"[\\`*_\[]", r"\\\g<0>", html.escape(items, quote=False))
        sections.append(f"## {version}\n\n{date}\n{escaped}")
    return "".join(sections)


def _indent_list_item(found: re.Match[str]) -> str:
    """Python-Markdown needs four spaces in a list item, and has no fenced code there."""
    if found[1] is None:
        return f" {found[0]}"
    return textwrap.indent(found[1], " " * 5)


def on_page_content(content: str, page: Any, **_: Any) -> None:
    """Indexes each section with the page's own title, and with its label in the navigation."""
    parts = _HEADING.split(content)[1:]
    for anchor, heading, body in zip(parts[::3], parts[1::3], parts[2::3], strict=True):
        section = {
            "url": f"{page.url}#{anchor}",
            "page": _text(parts[1]),
            "label": page.title,
            "heading": "" if anchor == parts[0] else _text(heading),
            "text": _text(body),
        }
        _sections.append(section)


def _text(markup: str) -> str:
    return " ".join(html.unescape(re.sub(r"<.+?>", "", markup)).split())


def on_post_build(config: Any) -> None:
    rows = ",\n".join(map(json.dumps, _sections))
    site = Path(config["site_dir"])
    (site / "sections.js").write_text(f"const SECTIONS = [\n{rows}\n];\n")
    for sitemap in site.glob("sitemap.xml*"):  # empty, because the site has no URL
        sitemap.unlink()
