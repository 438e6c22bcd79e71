import typing

# dbus-next imports this decorator, which only annotates, and which Python 3.15 has removed.
vars(typing).setdefault("no_type_check_decorator", lambda decorator: decorator)
