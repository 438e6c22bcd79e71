"""Guests on User Mode Linux, whose programs run natively on a machine without KVM."""
