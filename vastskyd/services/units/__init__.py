"""Controls and inspects the systemd units of served volumes."""
