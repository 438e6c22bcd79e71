"""Formats the state of a node."""

from vastskyd.cli.output.text import paint
from vastskyd.model.api import views
from vastskyd.model.times import format_duration


def node_state(view: views.NodeView) -> str:
    since = f" {format_duration(view.unreachable_s)}" if view.unreachable_s else ""
    return paint(view.state) + since + (", maintenance" if view.maintenance else "")


def fence_devices(view: views.NodeView) -> str:
    return ", ".join(each.agent + " (untested)" * (not each.tested) for each in view.fence_devices)
