"""Runs the simulated cluster in real time, for vastskyctl and the Cockpit page."""
