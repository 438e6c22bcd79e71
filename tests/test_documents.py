"""Everything that the manual refers to exists, and its index links to every page."""

import re
import tomllib
from pathlib import Path

import pytest

from vastskyd.config.settings import EFFECTS, Config
from vastskyd.manager.features.objects import creation as store_creation
from vastskyd.model import device_names
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.cluster import network
from vastskyd.model.cluster.objects import stores
from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord
from vastskyd.store.etcd import members

TOP = Path(__file__).resolve().parents[1]
INDEX = TOP / "docs/index.md"
PAGES = sorted([*TOP.glob("*.md"), *(TOP / "docs").rglob("*.md")])
GUIDE = sorted((TOP / "docs/guide").glob("*.md"))
ON_PROBLEMS = ("guide/troubleshooting.md", "guide/monitoring.md")
ON_RELEASES = ("guide/upgrading.md", "internals/formats.md")
UNITS = sorted((TOP / "units").iterdir())
MANUALS = {page.name.removesuffix(".md") for page in (TOP / "docs/man").glob("*.md")}
# Paths in documents are relative to the top, or to the package.
FOLDERS = (TOP, TOP / "vastskyd")
OURS = re.compile(r"\b((?:org\.vastsky|vastsky)[\w.-]*?)(?:\\\*|\*)*\((\d)\)")


def pages_except(pages: list[Path], names: tuple[str, ...]) -> list[Path]:
    return sorted({*pages} - {TOP / "docs" / name for name in names})


def without_code_blocks(page: Path) -> str:
    return re.sub(r"^ *```.*?^ *```", "", page.read_text(), flags=re.M | re.S)


def links(page: Path) -> list[str]:
    return re.findall(r"\]\(([^)\s]+)\)", page.read_text())


def anchors(page: Path) -> set[str]:
    titles = re.findall(r"^#+ (.+)$", page.read_text(), re.M)
    return {re.sub(r"[^\w\s-]", "", title.lower()).replace(" ", "-") for title in titles}


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_link_targets_exist(page: Path) -> None:
    for link in links(page):
        if "://" in link:
            continue
        name, _, anchor = link.partition("#")
        there = (page.parent / name).resolve() if name else page
        assert there.exists(), link
        assert not anchor or anchor in anchors(there), link


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_man_pages_exist(page: Path) -> None:
    found = {f"{name}.{section}" for name, section in OURS.findall(page.read_text())}
    assert found <= MANUALS


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_units_exist(page: Path) -> None:
    text = re.sub(r"[\\*]", "", page.read_text())
    found = re.findall(r"(?<![\w./])(vastsky(?:d|-[a-z-]+@?))[\w%$.-]*?\.service\b", text)
    units = [*UNITS, *TOP.glob("packaging/csi/*.service")]
    assert {f"{name}.service" for name in found} <= {unit.name for unit in units}


@pytest.mark.parametrize(
    "page",
    [*PAGES, TOP / "tools/lab/README.md"],
    ids=lambda page: f"{page.parent.name}/{page.name}",
)
def test_paths_exist(page: Path) -> None:
    """Checks relative paths in backticks, except the generated `build/`."""
    text = without_code_blocks(page)
    named = re.findall(
        r"`((?!build/)[\w.-][\w.*@-]*/(?:[\w./*@-]*(?:/|\.(?:py|md|rules)))?)`", text
    )
    here = (*FOLDERS, page.parent)
    assert not [name for name in named if not any([*folder.glob(name)] for folder in here)]


def test_functions_of_the_walk_throughs_exist() -> None:
    rows = re.findall(
        r"\| `([\w.]+)` \| `([\w/]+\.py)` \|", (TOP / "docs/internals/architecture.md").read_text()
    )
    assert len(rows) > 30
    for function, file in rows:
        *owner, name = function.split(".")
        source = (TOP / "vastskyd" / file).read_text()
        assert re.search(rf"^ *(?:async )?def {name}[(\[]", source, re.M), (function, file)
        assert all(f"\nclass {each}" in source for each in owner), (function, file)


def test_settings_commands_and_variables_exist() -> None:
    text = "\n".join(page.read_text() for page in [*PAGES, TOP / "tools/lab/README.md"])
    tables = {key.partition(".")[0] for key in EFFECTS if "." in key}
    settings = re.findall(rf"`((?:{'|'.join(sorted(tables))})\.\w+)`", text)
    assert settings
    assert set(settings) <= EFFECTS.keys()
    runner = (TOP / "run").read_text()
    commands = set(re.findall(r"^\./run ([\w-]+)", runner, re.M))
    assert set(re.findall(r"\./run ([a-z][\w-]*)", text)) <= commands
    programs = [
        TOP / "run",
        TOP / "Vagrantfile",
        *TOP.glob("tests/**/*.py"),
        *TOP.glob("tools/**/*.py"),
    ]
    known = "\n".join(program.read_text() for program in programs)
    variables = set(re.findall(r"VASTSKY_(?:LAB|VAGRANT|BOOTS|CONTRACT|QSD)\w*", text))
    assert not [variable for variable in variables if not re.search(rf"{variable}\b", known)]


def test_sections_that_messages_quote_exist() -> None:
    titles = {title for page in PAGES for title in re.findall(r"^#+ (.+)$", page.read_text(), re.M)}
    sources = [
        *TOP.glob("vastskyd/**/*.py"),
        *TOP.glob("cockpit/*.js"),
        *TOP.glob("docs/man/*.md"),
        *TOP.glob("packaging/debian/*inst"),
    ]
    text = "\n".join(source.read_text() for source in sources)
    quoted = set(re.findall(r'"([A-Z][^"\n]+)" in the (?:manual|\w+ guide)', text))
    assert len(quoted) >= 5
    assert quoted <= titles


def test_pages_that_sources_name_exist() -> None:
    folders = ("vastskyd", "cockpit", "units", "rules.d", "packaging", "tools", "tests")
    suffixes = (".py", ".js", ".bash", ".pm", ".service", ".rules", ".spec", ".txt")
    sources = (path for each in folders for path in (TOP / each).rglob("*"))
    text = "\n".join(path.read_text() for path in sources if path.suffix in suffixes)
    named = set(re.findall(r"/((?:guide|reference|internals)/[\w-]+\.md)", text))
    assert named
    assert not [name for name in named if not (TOP / "docs" / name).exists()]


def test_index_lists_every_page_once() -> None:
    listed = [INDEX, *(INDEX.parent / link for link in links(INDEX))]
    assert sorted(listed) == [page for page in PAGES if page.parent != TOP]


def test_each_known_issue_has_a_symptom_and_a_remedy() -> None:
    issues = (TOP / "docs/reference/known-issues.md").read_text().split("\n### ")[1:]
    parts = "Symptom( Conditions| Versions)? Remedy"
    assert issues
    for issue in issues:
        assert re.fullmatch(parts, " ".join(re.findall(r"^- \*\*(\w+):", issue, re.M))), issue


@pytest.mark.parametrize("page", pages_except(PAGES, ON_RELEASES), ids=lambda page: page.name)
def test_only_upgrades_and_formats_name_releases(page: Path) -> None:
    """Commands' output is exempt: code blocks, and the messages that begin a table's rows."""
    changelog = (TOP / "packaging/debian/changelog").read_text()
    releases = "|".join(map(re.escape, re.findall(r"^vastskyd \((.+?)\)", changelog, re.M)))
    prose = re.sub(r'^\| "[^|]+', "", without_code_blocks(page), flags=re.M)
    named = re.findall(rf"^.*(?<!SpreadOSD )(?<![\d.])(?:{releases})(?!\.?\d).*", prose, re.M)
    assert not named, "an earlier release belongs in the changelog, or in an upgrade step"


@pytest.mark.parametrize("page", pages_except(GUIDE, ON_PROBLEMS), ids=lambda page: page.name)
def test_only_troubleshooting_and_monitoring_name_problem_kinds(page: Path) -> None:
    """A kind that is an ordinary word counts only in backticks."""
    words = re.findall(r"(?<![\w#-])\w+(?:-\w+)+|(?<=`)\w+(?=`)", page.read_text())
    assert not set(words) & set(ProblemKind), "the problem's own message and hint must explain it"


def test_man_pages_refer_to_each_other() -> None:
    for name in MANUALS:
        text = (TOP / f"docs/man/{name}.md").read_text()
        see_also = text.partition("\n# SEE ALSO\n")[2].replace("*", "")
        for other in MANUALS - {name}:
            page, _, section = other.rpartition(".")
            assert f"{page}({section})" in see_also, name


def test_port_table_matches_the_code() -> None:
    config = Config()
    configurable = {config.port, config.xmlrpc.port, config.metrics.port}
    fixed = {value for name, value in vars(network).items() if re.search(r"_PORT(_FIRST)?$", name)}
    fixed |= {value for name, value in vars(stores).items() if name.endswith("_PORT")}
    fixed.add(store_creation._PORT_FIRST)
    fixed.add(network.USE_PORTS[0])
    served = TOP / "vastskyd/services"
    shares = (served / "steps/nfs.bash").read_text() + (served / "smb.py").read_text()
    fixed |= set(map(int, re.findall(r'(?:echo "tcp |"smb ports": ")(\d+)', shares)))
    documented = re.findall(r"^\| (\d+) ", (TOP / "docs/guide/planning.md").read_text(), re.M)
    assert set(map(int, documented)) == {*configurable, *fixed, members.PORT}


def test_lvm_filter_rejects_all_mapped_devices_except_volumes() -> None:
    example = (TOP / "docs/guide/volumes.md").read_text().split("global_filter")[1].split("}")[0]
    rejected = re.compile("|".join(each for _, each in re.findall(r'"r(.)(.+?)\1"', example)))
    source = Path(device_names.__file__).read_text()
    kinds = set(re.findall(r'"vastsky-([a-z]+)-', source))
    for alternatives in re.findall(r"VASTSKY-\(\?:([A-Z|]+)\)", source):
        kinds |= set(alternatives.lower().split("|"))
    accepted = {kind for kind in kinds if not rejected.search(f"/dev/mapper/vastsky-{kind}-1")}
    assert accepted == {"volume"}
    assert rejected.search(f"/dev/mapper/{device_names.volume_dm_name('.restore-1')}")


def test_disk_format_lists_every_member() -> None:
    cells = re.findall(r"^\|(.+?)\|", (TOP / "docs/internals/formats.md").read_text(), re.M)
    documented = set(re.findall(r"`(\w+)`", "".join(cells)))
    for record in (DiskDescription, ExtentRecord, VolumeSettings):
        assert set(record.__struct_encode_fields__) <= documented, "see docs/internals/formats.md"


def test_source_tree_is_in_the_order_of_the_import_layers() -> None:
    contracts = tomllib.loads((TOP / "pyproject.toml").read_text())["tool"]["importlinter"]
    layers = next(c["layers"] for c in contracts["contracts"] if "node" in c.get("layers", ()))
    packages = [
        {name for name in layer.split(" | ") if (TOP / "vastskyd" / name).is_dir()}
        for layer in layers
    ]
    page = (TOP / "docs/internals/architecture.md").read_text()
    cells = re.findall(r"^\| (`.+?) \|", page.split("| Package |")[1].split("\n\n")[0], re.M)
    assert [set(re.findall(r"\w+", cell)) for cell in cells] == [*filter(None, packages)]
