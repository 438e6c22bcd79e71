"""Connects tests to a bus with dbus-next, independently of vastskyd's adapter."""

from dbus_next.aio.message_bus import MessageBus


class ClientBus(MessageBus):
    """Closes its socket after a disconnect, which dbus-next leaves to the garbage collector."""

    def _finalize(self, err: Exception | None = None) -> None:
        super()._finalize(err)  # type: ignore[no-untyped-call]
        self._stream.close()
        self._sock.close()
