"""Resolves command aliases, such as `rm` for `delete`, and suggests a command after a typo."""

from collections.abc import Callable

import click

# Aliases that apply in every group, and aliases by group.
_EVERYWHERE = {"ls": "list", "info": "show", "describe": "show"}
_CREATED = {"add": "create", "new": "create", "rm": "delete", "remove": "delete"}
_BY_GROUP = {
    "volume": {
        **_CREATED,
        **dict.fromkeys(("resize", "extend", "expand"), "grow"),
        **dict.fromkeys(("revert", "restore"), "rollback"),
        **dict.fromkeys(("copy", "cp"), "clone"),
    },
    "snapshot": _CREATED | dict.fromkeys(("revert", "restore"), "rollback"),
    **dict.fromkeys(("share", "objects", "policy"), _CREATED),
    "user": {"create": "add", "rm": "remove", "delete": "remove", "passwd": "password"},
    **{name: {"create": "add", "rm": "remove", "delete": "remove"} for name in ("key", "set")},
    "backup": {"new": "create", "rm": "delete", "remove": "delete", "check": "verify"},
    "target": {"create": "add", "new": "add", "rm": "remove", "delete": "remove"},
    "disk": {"enroll": "enrol", "add": "enrol", "rm": "retire", "remove": "retire"},
    "node": {"rm": "remove", "delete": "remove"},
    "job": {"stop": "cancel", "abort": "cancel"},
    "cluster": {"create": "init", "new": "init", "takeover": "take-over"},
}
# Top-level aliases of groups. Without a subcommand they mean `list`.
_PLURALS = {
    f"{name}s": name for name in ("volume", "snapshot", "share", "backup", "disk", "node", "job")
}

# Explanations for commands that do not exist.
_ABSENT = {
    "cluster": {"start": "reboot all hosts, or run `vastskyctl node resume NODE`"},
    "volume": {
        "shrink": "a volume cannot shrink: create a smaller one with `vastskyctl volume create NAME"
        " SIZE`, copy the data, then delete the old one",
        "mount": "attach it with `vastskyctl volume attach NAME`, then mount /dev/vastsky/NAME",
    },
    "snapshot": {
        "show": "use `vastskyctl volume show VOLUME@SNAPSHOT`",
        "attach": "use `vastskyctl volume attach VOLUME@SNAPSHOT`",
        "detach": "use `vastskyctl volume detach VOLUME@SNAPSHOT`",
        "clone": "use `vastskyctl volume clone VOLUME@SNAPSHOT NEW`",
        "export": "use `vastskyctl volume export VOLUME@SNAPSHOT FILE`",
        "schedule": "use `vastskyctl volume set VOLUME --snapshot-every TIME`",
    },
    "share": {
        **dict.fromkeys(("grow", "resize"), "use `vastskyctl volume grow NAME SIZE`"),
        "failover": "use `vastskyctl volume failover NAME`",
        "rename": "use `vastskyctl volume rename NAME NEW`",
    },
    "objects": {
        **dict.fromkeys(("grow", "resize"), "use `vastskyctl volume grow NAME-set-1 SIZE`"),
        "failover": "use `vastskyctl volume failover NAME-index`, or name a set's volume",
        **dict.fromkeys(("bucket", "mb", "put", "get"), "use an S3 client for buckets and objects"),
    },
    "backup": {
        "cancel": "find its job with `vastskyctl job list --running`, then use"
        " `vastskyctl job cancel ID`",
        "cluster": "use `vastskyctl cluster backup DIRECTORY`",
    },
    "key": {"list": "`vastskyctl node show NODE` lists a head's keys"},
    "node": {
        "add": "create a token with `vastskyctl cluster token`, then run `vastskyctl join TOKEN`"
        " on the new host"
    },
}


class Group(click.Group):
    """A command group that also accepts aliases."""

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        return self.commands.get(self.command_name(cmd_name))

    def command_name(self, word: str) -> str:
        """Returns the command that `word` is an alias of, or `word` itself."""
        if word in self.commands:
            return word
        return _BY_GROUP.get(self.name or "", {}).get(word) or _EVERYWHERE.get(word, word)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        args = self._expand(args)
        if not (ctx.resilient_parsing or args[0].startswith("-") or self.get_command(ctx, args[0])):
            ctx.fail(f"unknown command {args[0]!r}{self._suggestion(ctx, args[0])}")
        _, command, rest = super().resolve_command(ctx, args)
        ctx.meta["words"] = [each.partition("=")[0] for each in rest]  # see options.Option
        return command.name if command else None, command, rest

    def _expand(self, args: list[str]) -> list[str]:
        """Turns `volumes` into `volume list`, and `help volume` into `volume --help`."""
        word, *rest = args
        if word == "help":
            return [*rest, "--help"]
        if word == "set" and isinstance(sets := self.commands.get(word), Group):
            has_settings = [each[:1] == "-" for each in rest[:2]] == [False, True]
            if has_settings and sets.command_name(rest[0]) not in sets.commands:
                return ["change", *rest]  # `objects set STORE --OPTION`, as in other groups
        if _PLURALS.get(word) not in self.commands:
            return args
        listed = [] if rest and not rest[0].startswith("-") else ["list"]
        return [_PLURALS[word], *listed, *rest]

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Lists each command with the first sentence of its help, untruncated."""
        rows = [
            (name, command.get_short_help_str(limit=1000))
            for name, command in sorted(self.commands.items())
        ]
        with formatter.section("Commands"):
            formatter.write_dl(rows)

    def _suggestion(self, ctx: click.Context, word: str) -> str:
        from difflib import get_close_matches  # noqa: PLC0415 - slow to load

        root = ctx.find_root()
        absent = _ABSENT.get(self.name or "", {}).get(self.command_name(word))
        similar = [f"{ctx.command_path} {each}" for each in get_close_matches(word, self.commands)]
        if self.command_name(word) == "show" and "list" in self.commands:
            similar = [f"{ctx.command_path} list"]
        if not similar and isinstance(root.command, Group):
            similar = [f"{root.command_path} {each}" for each in root.command._in_groups(word)]
            if ctx is not root and len(similar) > 2:
                absent = absent or f"the commands are {', '.join(sorted(self.commands))}"
        if not similar:
            absent = absent or next((w[word] for w in _ABSENT.values() if word in w), "")
        if self.name == "set" and not get_close_matches(word, self.commands):
            absent = (
                "`vastskyctl objects show STORE` lists a store's sets, and"
                " `vastskyctl objects change STORE` changes its settings"
            )
        if self.name == "snapshot" and "@" in word:
            similar = [f"{ctx.command_path} create {word}"]
        if absent:
            return f": {absent}"
        return f"; did you mean {' or '.join(f'`{each}`' for each in similar)}?" if similar else ""

    def _in_groups(self, word: str) -> list[str]:
        """Returns the subgroups' commands that have this name or alias."""
        groups = [each for each in self.commands.values() if isinstance(each, Group)]
        return [
            f"{each.name} {each.command_name(word)}"
            for each in groups
            if each.command_name(word) in each.commands
        ]


def group(function: Callable[..., None]) -> Group:
    """Decorates a function like click.group, but returns this module's Group."""
    return click.group(cls=Group)(function)
