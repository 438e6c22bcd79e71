"""Serves volumes on a head: their mounts, units, addresses, shares and object stores."""
