"""Attaches volumes on behalf of hypervisors, through the public requests."""
