"""Backs volumes up to restic repositories. docs/internals/formats.md describes the format."""
