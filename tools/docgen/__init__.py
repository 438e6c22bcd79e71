"""Generates the reference documents from the source code."""
