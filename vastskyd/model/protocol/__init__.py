"""The requests between daemons, and their compatibility with the previous release."""
