"""Implements libvirt's qemu hook."""
