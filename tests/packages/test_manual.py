"""The HTML manual in vastskyd-doc, opened from its files."""

import html
import json
import os
import re
from pathlib import Path

import pytest

from tests.packages.built import ROOT, all_debs, tool
from tests.requirements import require_program

# What operators ask, and the section that answers it.
QUESTIONS = {
    "which kernel do I need": "guide/planning.html#choosing-a-kernel",
    "can I run a cluster with two hosts": "guide/planning.html#two-hosts-and-a-tiebreaker",
    "replace a disk": "guide/disks.html#replacing-a-failed-disk",
    "make a mount fail over": "guide/volumes.html#a-mount-that-fails-over",
    "upgrade": "guide/upgrading.html#upgrading",
    "remove a host": "guide/maintenance.html#removing-a-host",
    "silent corruption": "guide/disks.html#silent-corruption",
    "troubleshooting": "guide/troubleshooting.html#troubleshooting",
    "hardware requirements": "guide/planning.html#hardware-requirements",
    "how long does a failover take": "reference/failures.html#pauses-and-failover-times",
    "how much RAM does a node need": "guide/planning.html#hardware-requirements",
    "which ports must the firewall allow": "guide/planning.html#firewalls",
    "resize a volume": "guide/volumes.html#growing-a-volume",
    "the disks are full": "guide/layouts.html#when-a-pool-or-the-disks-are-full",
    "pool is full": "guide/layouts.html#when-a-pool-or-the-disks-are-full",
    "out of space": "guide/layouts.html#when-a-pool-or-the-disks-are-full",
    "how do I take a snapshot": "guide/snapshots.html#creating-a-snapshot",
    "how do I recover after a power outage of the whole cluster": (
        "guide/troubleshooting.html#after-a-power-outage"
    ),
    "what must I keep off-site": "guide/planning.html#what-to-keep-outside-the-cluster",
    "survive a rack failure": "guide/planning.html#surviving-the-loss-of-a-rack-or-a-site",
    "export a volume over NFS": (
        "guide/shares.html#creating-a-share-to-export-files-over-nfs-or-smb"
    ),
    "send email alerts": "guide/monitoring.html#notifications",
    "faults of other software": "reference/known-issues.html#faults-of-other-software",
}
ANSWERS_PAGE = """<script src="{site}/sections.js"></script>
<script src="{site}/ranking.js"></script>
<pre id="answers"></pre>
<script>
const index = indexOf(SECTIONS);
const urls = {questions}.map(each => rank(each, index).slice(0, 3).map(section => section.url));
document.getElementById("answers").textContent = JSON.stringify(urls);
</script>"""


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


def rendered(url: str, profile: Path) -> str:
    require_program("chromium", "chromium")
    return tool(
        "chromium", "--headless", "--disable-gpu", "--disable-quic", "--no-first-run",
        "--disable-background-networking", "--disable-component-update", "--disable-sync",
        f"--user-data-dir={profile}", *(["--no-sandbox"] if os.geteuid() == 0 else []),
        "--dump-dom", url,
    )  # fmt: skip


def test_search_works_without_a_server(site: Path, tmp_path: Path) -> None:
    shown = rendered(f"{site.as_uri()}/search.html?q=Rolling+reboot", tmp_path)
    first = re.findall(r'<dt><a href="(.+?)">(.+?)</a>', shown)[0]
    assert first == ("guide/maintenance.html#rolling-reboots", "Host maintenance: Rolling reboots")


def test_questions_are_answered_by_the_first_three_results(site: Path, tmp_path: Path) -> None:
    page = tmp_path / "answers.html"
    page.write_text(ANSWERS_PAGE.format(site=site.as_uri(), questions=json.dumps([*QUESTIONS])))
    (answers,) = re.findall(r'"answers">(.+?)</pre>', rendered(page.as_uri(), tmp_path / "profile"))
    results = dict(zip(QUESTIONS, json.loads(answers), strict=True))
    assert not {asked: urls for asked, urls in results.items() if QUESTIONS[asked] not in urls}
