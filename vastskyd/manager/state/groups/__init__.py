"""Describes the volumes that belong together, such as a main volume and its followers."""
