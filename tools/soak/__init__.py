"""Injects random faults into virtual hosts, under verifying writers."""
