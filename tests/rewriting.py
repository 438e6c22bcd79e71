"""Lists the shared modules in which pytest explains failed assertions, as it does in tests."""

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def fixture_modules() -> list[str]:
    paths = [ROOT / "tests/sim/fixtures", *ROOT.glob("tests/**/*_fixtures.py")]
    return [".".join(path.relative_to(ROOT).with_suffix("").parts) for path in paths]
