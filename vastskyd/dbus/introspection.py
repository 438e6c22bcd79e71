"""Answers introspection: describes objects and interfaces in D-Bus's XML."""

from collections.abc import Iterable

from vastskyd.dbus.interface_types import Interface, Typed
from vastskyd.dbus.interfaces import MANAGER, OF_KIND
from vastskyd.dbus.object_paths import ROOT, Kind, ObjectRef

DOCTYPE = (
    '<!DOCTYPE node PUBLIC "-//freedesktop//DTD D-BUS Object Introspection 1.0//EN"\n'
    ' "http://www.freedesktop.org/standards/dbus/1.0/introspect.dtd">\n'
)
_EMITS_CHANGED = "org.freedesktop.DBus.Property.EmitsChangedSignal"

_STANDARD = """\
  <interface name="org.freedesktop.DBus.Introspectable">
    <method name="Introspect"><arg name="xml" type="s" direction="out"/></method>
  </interface>
  <interface name="org.freedesktop.DBus.Peer">
    <method name="Ping"/>
    <method name="GetMachineId"><arg name="machine_id" type="s" direction="out"/></method>
  </interface>
"""
_PROPERTIES = """\
  <interface name="org.freedesktop.DBus.Properties">
    <method name="Get">
      <arg name="interface" type="s" direction="in"/>
      <arg name="property" type="s" direction="in"/>
      <arg name="value" type="v" direction="out"/>
    </method>
    <method name="GetAll">
      <arg name="interface" type="s" direction="in"/>
      <arg name="properties" type="a{sv}" direction="out"/>
    </method>
    <method name="Set">
      <arg name="interface" type="s" direction="in"/>
      <arg name="property" type="s" direction="in"/>
      <arg name="value" type="v" direction="in"/>
    </method>
    <signal name="PropertiesChanged">
      <arg name="interface" type="s"/>
      <arg name="changed" type="a{sv}"/>
      <arg name="invalidated" type="as"/>
    </signal>
  </interface>
"""
_OBJECT_MANAGER = """\
  <interface name="org.freedesktop.DBus.ObjectManager">
    <method name="GetManagedObjects">
      <arg name="objects" type="a{oa{sa{sv}}}" direction="out"/>
    </method>
    <signal name="InterfacesAdded">
      <arg name="object" type="o"/>
      <arg name="interfaces" type="a{sa{sv}}"/>
    </signal>
    <signal name="InterfacesRemoved">
      <arg name="object" type="o"/>
      <arg name="interfaces" type="as"/>
    </signal>
  </interface>
"""


def interface_xml(interface: Interface, *, announced: bool) -> str:
    """Describes an interface of an object. `announced`: the object sends PropertiesChanged."""
    lines = [f'  <interface name="{interface.name}">']
    for method in interface.methods:
        arguments = _arguments(method.inputs, ' direction="in"')
        arguments += _arguments(method.outputs, ' direction="out"')
        lines += [f'    <method name="{method.name}">', *arguments, "    </method>"]
    for signal in interface.signals:
        arguments = _arguments(signal.arguments)
        lines += [f'    <signal name="{signal.name}">', *arguments, "    </signal>"]
    for prop in interface.properties:
        kind = interface.signature_of(prop)
        emits = "const" if not prop.changes else "true" if announced else "false"
        lines += [
            f'    <property name="{prop.name}" type="{kind}" access="read">',
            f'      <annotation name="{_EMITS_CHANGED}" value="{emits}"/>',
            "    </property>",
        ]
    return "\n".join([*lines, "  </interface>\n"])


def _arguments(arguments: Iterable[Typed], direction: str = "") -> list[str]:
    return [f'      <arg name="{name}" type="{kind}"{direction}/>' for name, kind in arguments]


def root_xml() -> str:
    manager = interface_xml(MANAGER, announced=True)
    return _node(manager + _PROPERTIES + _OBJECT_MANAGER, tuple(Kind))


def object_xml(ref: ObjectRef, *, announced: bool) -> str:
    return _node(interface_xml(OF_KIND[ref.kind], announced=announced) + _PROPERTIES)


def parent_xml(path: str, exported: Iterable[str]) -> str | None:
    """Describes an intermediate path. Returns None if there are no objects below it.

    `exported` has the paths of all exported objects except the root.
    """
    below = path.rstrip("/") + "/"
    directories = [f"{ROOT}/{kind}" for kind in Kind]
    children = {
        other.removeprefix(below).split("/")[0]
        for other in (ROOT, *directories, *exported)
        if other.startswith(below)
    }
    return _node("", sorted(children)) if children or path in directories else None


def _node(interfaces: str, children: Iterable[str] = ()) -> str:
    nodes = "".join(f'  <node name="{name}"/>\n' for name in children)
    return f"{DOCTYPE}<node>\n{interfaces}{_STANDARD}{nodes}</node>\n"
