"""Implements vastsky-csi, the Container Storage Interface driver for Kubernetes and Nomad."""
