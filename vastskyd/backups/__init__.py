"""Backs volumes up to restic repositories. docs/internals/backups.md describes the format."""
