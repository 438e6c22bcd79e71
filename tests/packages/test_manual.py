"""The HTML manual in vastskyd-doc, opened from its files."""

import html
import os
import re
from pathlib import Path

import pytest

from tests.packages.built import ROOT, all_debs, tool
from tests.requirements import require_program


@pytest.fixture(scope="module")
def site(debs: tuple[Path, ...], tmp_path_factory: pytest.TempPathFactory) -> Path:
    (deb,) = (deb for deb in all_debs(debs) if deb.name.startswith("vastskyd-doc_"))
    root = tmp_path_factory.mktemp("manual")
    tool("dpkg-deb", "--extract", deb, root)
    return root / "usr/share/doc/vastskyd/html"


def test_every_page_is_converted(site: Path) -> None:
    for source in (ROOT / "docs").rglob("*.md"):
        page = (site / source.relative_to(ROOT / "docs")).with_suffix(".html").read_text()
        markdown = source.read_text()
        assert page.count("<h1") == 1, source
        assert page.count("<pre>") >= len(re.findall(r"^ *```", markdown, re.M)) / 2, source
        assert page.count("<table>") == len(re.findall(r"^ *\|---", markdown, re.M)), source
        assert page.count("<ol>") == len(re.findall(r"^1\. ", markdown, re.M)), source


def test_changelog_has_every_release_and_change(site: Path) -> None:
    source = (ROOT / "packaging/debian/changelog").read_text()
    page = (site / "reference/changes.html").read_text().partition("<h1")[2]
    releases = re.findall(r"^vastskyd \((.+?)\)", source, re.M)
    assert re.findall(r'<h2 id="\d+">([\d.]+)', page) == releases
    changes = re.findall(r"^(?:  \*|    -) (.+(?:\n    (?!- ).+)*)", source, re.M)
    shown = [html.unescape(item).split() for item in re.findall(r"<li>([^<]+)", page)]
    assert shown == [change.split() for change in changes]


def test_links_resolve_and_nothing_is_loaded_from_the_network(site: Path) -> None:
    pages = {page.resolve(): page.read_text() for page in site.rglob("*.html")}
    for page, text in pages.items():
        for tag, link in re.findall(r'<(\w+) [^>]*?(?:href|src|action)="(.+?)"', text):
            if tag == "a" and "://" in link:
                continue
            name, _, anchor = link.partition("#")
            target = (page.parent / name).resolve() if name else page
            assert target.is_file(), (page, link)
            assert not anchor or f'id="{anchor}"' in pages[target], (page, link)


def test_search_works_without_a_server(site: Path, tmp_path: Path) -> None:
    require_program("chromium", "chromium")
    shown = tool(
        "chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
        "--disable-background-networking", "--disable-component-update", "--disable-sync",
        f"--user-data-dir={tmp_path}", *(["--no-sandbox"] if os.geteuid() == 0 else []),
        "--dump-dom", f"{site.as_uri()}/search.html?q=Rolling+reboot",
    )  # fmt: skip
    results = re.findall(r'<dt><a href="(.+?)"', shown)
    assert results[0] == "guide/maintenance.html#rolling-reboots"
