"""Simulates the connectivity between hosts, on each data network and between their daemons."""

from vastskyd.model.state.route_faults import Finding, Symptom
from vastskyd.simulator.kernel.gateways import FakeIndex
from vastskyd.simulator.kernel.host import FakeHost
from vastskyd.simulator.loop import Signal


class FakeNetwork:
    """The networks between all hosts.

    Cuts apply in both directions. `changed` fires at every cut, repair, power change and server
    exit.
    """

    def __init__(self) -> None:
        self.hosts: dict[str, FakeHost] = {}
        # The indexes of object stores, by their CA.
        self.indexes: dict[str, FakeIndex] = {}
        self.changed = Signal()
        # Hosts that hang: they neither send nor answer.
        self.frozen: dict[str, None] = {}
        # The number of each host's CA, if the cluster was founded again.
        self.authorities: dict[str, int] = {}
        # What the firewall of a host does with new connections to a data port.
        self.closed_ports: dict[tuple[str, int], Symptom] = {}
        # Addresses whose switch port loses jumbo frames. Only route checks have a packet size.
        self.small_mtu: set[str] = set()
        self._data: dict[tuple[str, str, int], None] = {}
        self._control: dict[tuple[str, str], None] = {}

    def host_at(self, address: str) -> FakeHost | None:
        return next((h for h in self.hosts.values() if address in h.addresses), None)

    def is_closed(self, host: str, port: int) -> bool:
        return (host, port) in self.closed_ports

    def data_ok(self, a: str, b: str, network: int) -> bool:
        if not (self._data or self.frozen):
            return True
        return (*_pair(a, b), network) not in self._data and not self._hang(a, b)

    def route_finding(self, source: str, address: str, port: int, large: bool) -> Finding | None:
        host = self.host_at(address)
        if not (
            host and host.powered and self.data_ok(source, host.name, host.addresses.index(address))
        ):
            return Symptom.SILENT, 0
        if symptom := self.closed_ports.get((host.name, port)):
            return symptom, 0
        return (Symptom.LOSES_LARGE, 9000) if large and address in self.small_mtu else None

    def authority_of(self, host: str) -> int:
        return self.authorities.get(host, 0)

    def control_ok(self, a: str, b: str) -> bool:
        if self.authorities and self.authority_of(a) != self.authority_of(b):
            return False
        return self.reaches(a, b)

    def reaches(self, a: str, b: str) -> bool:
        return _pair(a, b) not in self._control and not self._hang(a, b)

    def _hang(self, a: str, b: str) -> bool:
        return bool(self.frozen) and (a in self.frozen or b in self.frozen)

    def cut_data(self, a: str, b: str, network: int) -> None:
        self._data[(*_pair(a, b), network)] = None
        self.changed.fire()

    def heal_data(self, a: str, b: str, network: int) -> None:
        self._data.pop((*_pair(a, b), network), None)
        self.changed.fire()

    def cut_control(self, a: str, b: str) -> None:
        self._control[_pair(a, b)] = None
        self.changed.fire()

    def partition(self, group: tuple[str, ...]) -> None:
        """Separates `group` from all other hosts, on every network."""
        for inside in group:
            for outside, host in self.hosts.items():
                if outside not in group:
                    self._control[_pair(inside, outside)] = None
                    for network in range(len(host.addresses)):
                        self._data[(*_pair(inside, outside), network)] = None
        self.changed.fire()

    def heal(self) -> None:
        self._data.clear()
        self._control.clear()
        self.changed.fire()


def _pair(a: str, b: str) -> tuple[str, str]:
    return (a, b) if a < b else (b, a)
