"""Drives a cluster in the lab, for the demo, the benchmarks and the guest tests."""
