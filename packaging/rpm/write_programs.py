"""Usage: write_programs.py DIRECTORY MODULES

Writes the programs of pyproject.toml into DIRECTORY. They import vastskyd from MODULES.
"""

import sys
import tomllib
from pathlib import Path

PROGRAM = """\
#!/usr/bin/python3 -sP
import sys

sys.path.insert(0, {modules!r})
from {module} import {function}

sys.exit({function}())
"""

directory, modules = sys.argv[1:]
for name, entry in tomllib.loads(Path("pyproject.toml").read_text())["project"]["scripts"].items():
    module, function = entry.split(":")
    program = Path(directory, name)
    program.write_text(PROGRAM.format(modules=modules, module=module, function=function))
    program.chmod(0o755)
