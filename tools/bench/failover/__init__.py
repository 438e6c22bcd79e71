"""Compares failovers and planned moves with those of DRBD and Pacemaker."""
