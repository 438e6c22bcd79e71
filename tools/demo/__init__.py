"""The demo: a replicated volume survives a power cut, on real kernels."""
