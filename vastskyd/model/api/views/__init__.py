"""Defines the answers to the requests of model.api.requests, as `--json` and D-Bus show them.

`python -m tools.docgen` copies each member's docstring into docs/reference/json.md, the D-Bus
manual page and the D-Bus XML.
"""

# ruff: noqa: F403

from vastskyd.model.api.views.backups import *
from vastskyd.model.api.views.cluster import *
from vastskyd.model.api.views.local import *
from vastskyd.model.api.views.nodes import *
from vastskyd.model.api.views.pairs import *
from vastskyd.model.api.views.recovery import *
from vastskyd.model.api.views.shares import *
from vastskyd.model.api.views.stores import *
from vastskyd.model.api.views.volumes import *
