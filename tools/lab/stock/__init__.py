"""The stock profile: a Debian server with its default settings, on a server's hardware."""
