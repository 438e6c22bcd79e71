"""Defines why one host cannot exchange data with another, and the remedy."""

from enum import StrEnum

from vastskyd.model.cluster.network import with_port
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record


class Symptom(StrEnum):
    NO_ROUTE = "no-route"
    SILENT = "silent"  # like a host that is down
    BLOCKED = "blocked"  # silent, although another port answers
    REFUSED = "refused"
    LOSES_LARGE = "loses-large"


Finding = tuple[Symptom, int]
"""A symptom, and the size of the lost packets or 0."""

_REASONS = {
    Symptom.NO_ROUTE: "it has no route",
    Symptom.SILENT: "it gets no answer",
    Symptom.BLOCKED: "the port is blocked",
    Symptom.REFUSED: "the connection is refused",
}
_OPEN = (
    "`ufw allow vastsky`, or `firewall-cmd --permanent --add-service=vastsky` and"
    " `firewall-cmd --reload`"
)


class RouteFault(Record):
    source: NodeId
    target: NodeId
    address: str
    port: int
    symptom: Symptom
    packet_bytes: int = 0

    @property
    def is_conclusive(self) -> bool:
        """Whether a host or daemon that is down would look different."""
        return self.symptom not in (Symptom.SILENT, Symptom.REFUSED)

    @property
    def message(self) -> str:
        where = f"{self.target} at {with_port(self.address, self.port)}"
        if self.symptom is Symptom.LOSES_LARGE:
            lost = f"packets of {self.packet_bytes} bytes"
            return f"{self.source} loses {lost} to {where}, although small ones arrive"
        return f"{self.source} cannot connect to {where}: {_REASONS[self.symptom]}"

    @property
    def hint(self) -> str:
        route = f"`ip route get {self.address}` on {self.source}"
        open_port = f"open TCP port {self.port} on {self.target} ({_OPEN})"
        if self.symptom is Symptom.LOSES_LARGE:
            payload_bytes = self.packet_bytes - (48 if ":" in self.address else 28)
            return (
                "set the same MTU on both hosts and on all switches between them; to test it on"
                f" {self.source}: `ping -M do -s {payload_bytes} {self.address}`"
            )
        if self.symptom is Symptom.NO_ROUTE:
            return f"restore the interface or the route; see {route}"
        if self.symptom is Symptom.SILENT:
            return f"check {route} and the route back, `rp_filter` on both hosts, and {open_port}"
        return f"{open_port}; if it is open, see `journalctl -u 'vastsky*'` there"

    def __str__(self) -> str:
        return f"{self.message}; {self.hint}"
