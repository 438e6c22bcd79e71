"""An administrator who runs only what `status`, errors and the guide suggest.

Suggestions are the commands between backticks in the real output. The administrator adds what a
person at the site knows: which hosts are running, and which ones are beyond repair.
"""

import asyncio
import contextlib
import re
from collections.abc import Iterator
from dataclasses import dataclass

from tests.sim.disaster.ledger import Ledger
from tests.sim.disaster.site import Site
from tests.sim.disaster.terminal import Result
from vastskyd.cli import exit_codes
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import VastskyError

HOSTS_MIN = 3
HINTS_MAX = 5
COMMANDS_MAX = 20
# A refusal may be a race with the cluster's own work, unless it is repeated after this time.
REFUSED_MAX_S = 120.0
REJOINS_WITHIN_S = 60.0
LAST_RESORT_S = 100.0

_COMMAND = re.compile(r"`vastskyctl ([^`]+)`")
_SPLIT = re.compile(r"(\w+)-split-[\w-]+")
_RESET = re.compile(r"on (\w+) run `systemctl stop vastskyd vastsky-etcd && mv /var/lib/vastsky ")
_ALREADY = re.compile(r"volume (\S+) is on (\S+) already")
_ELSEWHERE = re.compile(r"run the recovery on (\w+), if ")
_REPEAT = re.compile(r"\b(first|repeat)\b")
_NO_STEP = re.compile(r"status|events|cluster (token|backup)|\w+ (list|show|wait)|.*--help")


@dataclass(frozen=True)
class Suggestion:
    command: str
    line: str = ""


def suggestions(output: str) -> Iterator[Suggestion]:
    for line in output.splitlines():
        for command in _COMMAND.findall(line):
            if not _NO_STEP.match(command):
                yield Suggestion(command, line)


def _with_commands(hint: str, command: str) -> str:
    """Spells out the advice to repeat the command with a flag."""
    return re.sub(r"`(--[\w-]+)`", rf"`vastskyctl {command} \1`", hint)


class Administrator:
    """Works on the host `seat`. A hasty one also gives up hosts that will return."""

    def __init__(self, site: Site, ledger: Ledger, *, is_hasty: bool) -> None:
        self._site = site
        self._world = site.world
        self._ledger = ledger
        self._is_hasty = is_hasty
        self._rng = site.world.rng("administrator")
        self.seat = self._rng.choice(site.running())
        self.status = self._last_output = ""
        self._known_heads: dict[str, str] = {}
        self._online: list[str] = []
        self._candidates: list[views.DiskView] = []
        self._refused_s: dict[str, float] = {}
        self._noticed_s: dict[str, float] = {}
        self._inspected: set[str] = set()
        self._tried: set[tuple[str, str]] = set()

    async def attend(self) -> bool:
        """Looks at the cluster, and takes the next steps. Returns whether none was needed."""
        if not self._site.running():
            return False
        self._tried.clear()
        status = await self._look()
        self.status, self._online = status.output, [self.seat]
        has_manager = status.code == exit_codes.OK
        with contextlib.suppress(VastskyError):
            if has_manager:
                await self._follow_guide()
        await self._follow_status()
        if not self._roles(self.seat):  # `status` suggests this only on a host with disks
            await self._follow_one(self.seat, "`vastskyctl cluster init --from-disks`")
        return has_manager and not (self._tried or self._candidates) and self._is_healthy()

    async def _follow_status(self) -> None:
        """Looks again after each command, which may have made the other advice obsolete."""
        lines, tried = self.status.splitlines(), 0
        while lines and tried < COMMANDS_MAX:
            if tried < len(self._tried):
                tried = len(self._tried)
                lines = (await self._site.run(self.seat, "status")).output.splitlines()
            await self._follow_one(self.seat, lines.pop(0))

    async def force_attach(self, volume: str) -> None:
        """Tries `--force` without being advised to."""
        began_s, command = self._world.now_s(), f"volume attach {volume} {self.seat} --force"
        if not self._ledger.heads_of(volume):
            await self._site.run(self.seat, command)
            self._ledger.accept(f"writes to {volume} may be lost", began_s)

    def _is_healthy(self) -> bool:
        return bool(
            re.search(r"^Health +ok$", self.status, re.M)
            and re.search(r"^Manager +\w+ \(leader\), \w+, \w+$", self.status, re.M)
            and set(self._online) == set(self._site.running())
        )

    async def _look(self) -> Result:
        """Runs `status`. If that fails, moves to a host where it works, or else to a manager."""
        if self.seat not in self._site.running():
            self.seat = self._rng.choice(self._site.running())
        results = {}
        for host in dict.fromkeys((self.seat, *self._site.near(self.seat))):
            results[host] = await self._site.run(host, "status")
            if results[host].code == exit_codes.OK:
                break
        ranks = {
            host: (not each.code, len(self._roles(host)), self._site.has_used_disk(host))
            for host, each in results.items()
        }
        self.seat = max(ranks, key=ranks.__getitem__)
        return results[self.seat]

    def _roles(self, host: str) -> tuple[Role, ...]:
        return self._site.local_view(host).roles

    # --- the guide's steps ------------------------------------------------------------------------

    async def _follow_guide(self) -> None:
        """Joins hosts until there are three, enrols new disks, and attaches detached volumes."""
        site, seat = self._site, self.seat
        for host in site.near(seat):
            if host != seat and not site.local_view(host).connected:
                await self._visit(host)
        nodes = (await site.answer(seat, requests.ListNodes())).nodes
        self._online = [node.id for node in nodes if node.state == "online"] or [seat]
        for host in site.near(seat):
            if host in self._online:
                self._noticed_s.pop(host, None)
            elif site.local_view(host).connected:
                await self._visit(host)
        if sum(not self._is_lost(host) for host in self._world.hosts) < HOSTS_MIN:
            await self._visit(site.add_spare(beside=seat))
        await self._enrol_disks()
        for volume in (await site.answer(seat, requests.ListVolumes())).volumes:
            if not volume.head:
                await self._follow(seat, Suggestion(f"volume attach {volume.name} HEAD"))
            elif _SPLIT.match(volume.name) and await self._ledger.inspect(volume.name, volume.head):
                self._inspected.add(volume.name)

    async def _enrol_disks(self) -> None:
        """A removed host's disk is wiped or, if a volume is missing, recovered."""
        site, seat = self._site, self.seat
        disks = (await site.answer(seat, requests.ListDisks())).disks
        names = {each.name for each in (await site.answer(seat, requests.ListVolumes())).volumes}
        self._candidates = [disk for disk in disks if disk.state == "candidate"]
        for disk in self._candidates:
            enrol = Suggestion(f"disk enrol {disk.node}:{disk.path}")
            if not site.has_used_disk(disk.node):
                await self._follow(seat, enrol)
            elif self._has_lasted(disk.path):
                keeps = not names.issuperset(self._ledger.volumes) or self._rng.random() < 0.5
                await self._follow(seat, Suggestion("cluster recover --again") if keeps else enrol)
                return

    def _has_lasted(self, name: str, for_s: float = REJOINS_WITHIN_S) -> bool:
        """Returns whether the cluster has had this long to solve the problem automatically."""
        now_s = self._world.now_s()
        since_s = max(self._noticed_s.setdefault(name, now_s), self._site.changed_s)
        return now_s - since_s > for_s

    def _reset(self, host: str) -> None:
        self._world.log(f"{host}# mv /var/lib/vastsky /var/lib/vastsky.old && reboot")
        self._site.reinstall(host)

    async def _visit(self, host: str) -> None:
        """Looks at a host that is running, but is not in the cluster."""
        site = self._site
        authority_of = site.world.network.authority_of
        has_old_ca = host in site.members and authority_of(host) != authority_of(self.seat)
        if has_old_ca and Role.MANAGER in self._roles(host):
            self._reset(host)
        elif has_old_ca or (host in site.members and self._has_lasted(host)):
            await self._follow(host, Suggestion("join TOKEN"))
            return
        for each in suggestions((await site.run(host, "status")).output):
            if each.command.startswith("join") and "if it does not" not in each.line:
                await self._follow(host, each)
                return

    # --- suggestions ------------------------------------------------------------------------------

    async def _follow_one(self, host: str, output: str, hints_left: int = HINTS_MAX) -> bool:
        choices = [each for each in suggestions(output) if self._applies(host, each)]
        return bool(choices) and await self._follow(host, self._rng.choice(choices), hints_left)

    async def _follow(self, host: str, suggested: Suggestion, hints_left: int = HINTS_MAX) -> bool:
        """Runs the command, and then what its error suggests. Returns whether it succeeded."""
        if (host, suggested.command) in self._tried or not hints_left:
            return False
        self._tried.add((host, suggested.command))
        while True:
            result = await self._run(host, suggested)
            if not result.code and "--dry-run" not in suggested.command:
                return True
            hint = _with_commands(result.output.removeprefix(result.confirmed), suggested.command)
            if not (await self._follow_one(host, hint, hints_left - 1) and _REPEAT.search(hint)):
                return False

    async def _run(self, host: str, suggested: Suggestion) -> Result:
        command, began_s = self._filled(suggested), self._world.now_s()
        if "TOKEN" in command:
            token = await self._run(self.seat, Suggestion("cluster token"))
            if token.code:
                return Result(token.code, "", "")
            command = command.replace("TOKEN", token.output.split()[-1])
        result = await self._site.run(host, command)
        if "wait for it to finish" in result.output:
            await asyncio.sleep(5)
            result = await self._site.run(host, command)
        # Confirming a recovery does not run the forced attaches that its preview offers.
        confirmed = re.sub(r".*--force`", "", result.confirmed)
        self._ledger.accept(suggested.line if "--force" in command else confirmed, began_s)
        if (split := _SPLIT.search(command)) and not result.code:
            is_unread = split[0] not in self._inspected and "delete" in command
            if (is_unread and self._site.destroyed) or "--force" in command or "replace" in command:
                self._ledger.give_up_history(split[1])
        if "--wipe" in command and not result.code:
            for volume in self._ledger.named_in(self._last_output):
                self._ledger.give_up_history(volume)
        self._last_output = result.output
        self._known_heads |= dict(_ALREADY.findall(result.output))
        if (reset := _RESET.search(result.output)) and not self._awaits_hosts():
            self._reset(reset[1])
        if (other := _ELSEWHERE.search(result.output)) and other[1] in self._site.near(self.seat):
            self.seat = other[1]
        self._judge(suggested.command, result)
        return result

    def _filled(self, suggested: Suggestion) -> str:
        """Replaces the placeholders, except TOKEN."""
        command, heads = suggested.command, self._online
        if command.startswith("volume rename"):
            return command.replace("NAME", f"kept{self._world.now_s():.0f}")
        names = self._ledger.named_in(f"{command} {suggested.line}")
        for name in (names or re.findall(r"standby head for ([\w-]+)", suggested.line))[:1]:
            command = command.replace("NAME", name)
            present = (*self._ledger.heads_of(name), self._known_heads.get(name))
            heads = [each for each in heads if each not in present] or heads
        return command.replace("HEAD", self._rng.choice(heads))

    def _applies(self, host: str, suggested: Suggestion) -> bool:
        """Judges the condition with which a command is suggested, such as "if it is lost"."""
        if (split := _SPLIT.search(suggested.command)) and "split brain" in suggested.line:
            return split[0] in self._inspected
        match suggested.command.split():
            case ["node", "remove" | "fail", node]:
                return self._is_lost(node)
            case ["volume", "delete", name]:  # never one with data whose disks have all returned
                is_empty = "without its snapshot" in suggested.line
                is_empty = is_empty and name not in self._ledger.used_clones
                absent = self._world.hosts.keys() - self._online
                is_final = bool(absent or split or is_empty) and absent == self._site.destroyed
                return is_final and self._has_lasted(suggested.command, LAST_RESORT_S)
            case ["volume", "attach", _, _, "--force"]:
                return self._is_hasty or not self._awaits_hosts()
            case ["disk", "enrol", _, "--wipe"]:
                return "to keep its volumes" not in suggested.line
            case ["cluster", "recover", "--again"] if "when it returns" in suggested.line:
                return suggested.line.split()[1] in self._site.near(self.seat)
            case ["cluster", "set", "--manager", *_]:  # it would hide a failed automatic choice
                return False
            case ["cluster", "init", *options]:
                managers = (h for h in self._world.hosts if Role.MANAGER in self._roles(h))
                return "--from-disks" in options and all(map(self._is_lost, managers))
            case ["join", *_]:
                return host != self.seat
        return True

    def _is_lost(self, host: str) -> bool:
        is_absent = host not in self._site.near(self.seat)
        is_gone = host in self._site.destroyed or host not in self._world.hosts
        return is_gone or (self._is_hasty and is_absent)

    def _awaits_hosts(self) -> bool:
        return bool(self._world.hosts.keys() - self._site.destroyed - {*self._site.near(self.seat)})

    def _judge(self, command: str, result: Result) -> None:
        """Fails if a command keeps being refused, and no other one is suggested. While hosts are
        still to return, waiting for them is a further step."""
        now_s = self._world.now_s()
        assert "Usage:" not in result.output, f"`{command}` is no valid command:\n{result.output}"
        error = result.output.rpartition("vastskyctl: ")[2]
        has_step = _RESET.search(error) or any(
            each.command != command for each in suggestions(_with_commands(error, command))
        )
        if not result.code or has_step or self._awaits_hosts():
            self._refused_s.pop(command, None)
        elif self._refused_s.get(command, -1.0) < self._site.changed_s:
            self._refused_s[command] = now_s
        elif now_s - self._refused_s[command] > REFUSED_MAX_S:
            raise AssertionError(f"`{command}` is refused without a further step:\n{error}")
