"""Searches a guest for secrets."""

JOURNAL = "journalctl -q -b -o cat"
COMMAND_LINES = "cat /proc/[0-9]*/cmdline"


def revealing(guest, sources, *secrets):
    """Returns the commands among `sources` whose output contains a secret. Each must print
    something. The secrets are passed as input, so that the search does not find itself."""

    def contains(source, *texts):
        patterns = "".join(f"{each}\n" for each in texts).encode()
        done = guest.run(
            f"grep -aciF -f - <(exec </dev/null; {source})", 120, stdin=patterns, check=False
        )
        return int(done.stdout) > 0

    for source in sources:
        assert contains(source, ""), f"`{source}` prints nothing"
    return [source for source in sources if contains(source, *secrets)]
