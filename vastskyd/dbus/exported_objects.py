"""Keeps the objects that this host exports, and sends the signals about their changes."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from vastskyd.dbus.interface_types import Interface
from vastskyd.dbus.interfaces import MANAGER, OF_KIND
from vastskyd.dbus.message_bus import Message, Variant
from vastskyd.dbus.object_paths import ROOT, Kind, ObjectRef, display_name
from vastskyd.dbus.variants import clean_text
from vastskyd.model.api.views import LocalView
from vastskyd.model.record import Record

_OBJECT_MANAGER = "org.freedesktop.DBus.ObjectManager"
_PROPERTIES = "org.freedesktop.DBus.Properties"

Values = dict[str, Variant]


@dataclass
class _Exported:
    record: Record
    values: Values


class ExportedObjects:
    """Sends each change at once through `emit`; the callers limit how often that happens."""

    def __init__(self, emit: Callable[[Message], None]) -> None:
        self._emit = emit
        self._objects: dict[ObjectRef, _Exported] = {}
        self._host: _Exported | None = None

    def get(self, ref: ObjectRef) -> Record | None:
        exported = self._objects.get(ref)
        return None if exported is None else exported.record

    def by_id(self, ref: ObjectRef) -> ObjectRef:
        """Resolves the name of an attachment. The manager resolves those of other objects."""
        if ref.kind is Kind.ATTACHMENT and ref not in self._objects:
            for known, exported in self._objects.items():
                if known.kind is ref.kind and display_name(exported.record) == ref.name:
                    return known
        return ref

    def paths(self) -> list[str]:
        return [ref.path for ref in self._objects]

    def managed(self) -> dict[str, dict[str, Values]]:
        """Returns the answer of GetManagedObjects."""
        return {
            ref.path: {OF_KIND[ref.kind].name: exported.values}
            for ref, exported in self._objects.items()
        }

    def put(self, ref: ObjectRef, record: Record) -> None:
        """Adds an object or updates its properties."""
        before = self._objects.get(ref)
        if before is not None and before.record == record:
            return
        interface = OF_KIND[ref.kind]
        values = interface.values(record)
        self._objects[ref] = _Exported(record, values)
        if before is None:
            body: list[Any] = [ref.path, {interface.name: values}]
            self._signal(ROOT, _OBJECT_MANAGER, "InterfacesAdded", "oa{sa{sv}}", body)
        else:
            self._send_changes(ref.path, interface, before.values, values)

    def remove(self, ref: ObjectRef) -> None:
        if self._objects.pop(ref, None) is not None:
            body: list[Any] = [ref.path, [OF_KIND[ref.kind].name]]
            self._signal(ROOT, _OBJECT_MANAGER, "InterfacesRemoved", "oas", body)

    def replace(self, kind: Kind, records: Mapping[ObjectRef, Record]) -> None:
        for gone in [ref for ref in self._objects if ref.kind is kind and ref not in records]:
            self.remove(gone)
        for ref, record in records.items():
            self.put(ref, record)

    def put_host(self, view: LocalView) -> None:
        """Updates the properties of the root object."""
        before = self._host
        if before is not None and before.record == view:
            return
        self._host = _Exported(view, MANAGER.values(view))
        if before is not None:
            self._send_changes(ROOT, MANAGER, before.values, self._host.values)

    def send_to_caller(self, call: Message, name: str, *texts: str) -> None:
        body = [call.serial, *map(clean_text, texts)]
        signal = Message.new_signal(ROOT, MANAGER.name, name, "u" + "s" * len(texts), body)
        signal.destination = call.sender
        self._emit(signal)

    def send_changed(self, revision: int) -> None:
        self._signal(ROOT, MANAGER.name, "Changed", "x", [revision])

    def send_completed(self, job: ObjectRef, error: str, message: str, hint: str) -> None:
        """Sends the job's signal Completed. `error` is empty if the job succeeded."""
        body = [not error, error, clean_text(message), clean_text(hint)]
        self._signal(job.path, OF_KIND[Kind.JOB].name, "Completed", "bsss", body)

    def _send_changes(self, path: str, interface: Interface, old: Values, new: Values) -> None:
        changed = {name: value for name, value in new.items() if old.get(name) != value}
        if changed:
            body: list[Any] = [interface.name, changed, []]
            self._signal(path, _PROPERTIES, "PropertiesChanged", "sa{sv}as", body)

    def _signal(
        self, path: str, interface: str, member: str, signature: str, body: list[Any]
    ) -> None:
        self._emit(Message.new_signal(path, interface, member, signature, body))
