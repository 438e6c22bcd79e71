"""Profiles of other platforms: Debian testing, and Debian 13 on arm64."""
