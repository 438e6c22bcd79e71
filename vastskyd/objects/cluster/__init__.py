"""Runs a gateway or the index on a served volume, with the settings that vastskyd writes."""
