"""Usage: install_project.py ROOT PROGRAMS MODULES

Writes the programs and the metadata of pyproject.toml into these two directories below ROOT. The
programs import vastskyd from MODULES.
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

root, programs, modules = sys.argv[1:]
project = tomllib.loads(Path("pyproject.toml").read_text())["project"]
for name, entry in project["scripts"].items():
    module, function = entry.split(":")
    program = Path(root + programs, name)
    program.write_text(PROGRAM.format(modules=modules, module=module, function=function))
    program.chmod(0o755)

fields = [
    "Metadata-Version: 2.1",
    f"Name: {project['name']}",
    f"Version: {project['version']}",
    f"Summary: {project['description']}",
    f"License: {project['license']['text']}",
    f"Requires-Python: {project['requires-python']}",
    *(f"Requires-Dist: {each}" for each in project["dependencies"]),
]
for extra, requirements in project["optional-dependencies"].items():
    fields.append(f"Provides-Extra: {extra}")
    fields += (f'Requires-Dist: {each}; extra == "{extra}"' for each in requirements)

# Without a RECORD file, pip refuses to uninstall the package.
metadata = Path(root + modules, f"{project['name']}-{project['version']}.dist-info")
metadata.mkdir()
for name, lines in {
    "METADATA": fields,
    "INSTALLER": ["rpm"],
    "entry_points.txt": ["[console_scripts]", *map(" = ".join, project["scripts"].items())],
    "top_level.txt": [project["name"]],
}.items():
    (metadata / name).write_text("\n".join(lines) + "\n")
