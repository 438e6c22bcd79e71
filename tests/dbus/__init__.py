import vastskyd.dbus  # noqa: F401 - makes dbus_next importable in Python 3.15
