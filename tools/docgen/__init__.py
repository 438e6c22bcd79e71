"""Makes the reference documents from the code that they describe. Not installed."""
