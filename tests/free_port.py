"""Reserves a TCP port for a server that cannot be told to choose one."""

import socket


def free_port() -> int:
    """Leaves the port in TIME_WAIT. For a minute the kernel assigns it to no other socket, such as
    one of a parallel test, but a server with SO_REUSEADDR can bind it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()):
            listener.accept()[0].close()
        port: int = listener.getsockname()[1]
        return port
