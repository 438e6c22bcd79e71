"""Gives the files of a mounted volume to this head's IDs of their owner: see steps/owners.bash.

A copy of this file runs as a program, so it imports only the standard library.

No two IDs are ever merged. A change consists of steps that each move files only to unused IDs, so
each can be undone from any point. An attribute of the top directory lists the steps that have
begun, and any head undoes them before it plans its own, unless an older release has used the volume
meanwhile. IDs are written as "u1000" or "g1000".
"""

import contextlib
import errno
import itertools
import json
import os
import re
import resource
import stat
import struct
import sys
from collections.abc import Iterator
from typing import Any

Step = dict[str, str]

_RECORD = "trusted.vastsky.owner"
# The record keeps its size, so that it can be replaced on a full file system.
_RECORD_BYTES = 400
# Holds the mode and capabilities of a file while chown(2) has cleared them.
_PRIVILEGES = "trusted.vastsky.privileges"
_CAPABILITIES = "security.capability"
# include/uapi/linux/posix_acl_xattr.h: a version, and entries of tag, permissions and ID.
_ACLS = ("system.posix_acl_access", "system.posix_acl_default")
_ACL_HEADER_BYTES, _ACL_ENTRY, _ACL_KINDS = 4, struct.Struct("<HHI"), {0x02: "u", 0x08: "g"}
_NO_SPACE = (errno.ENOSPC, errno.EDQUOT)
# Up to release 0.9.0, a link of root's with this name and "UID:GID" marks an interrupted change.
_LINK = ".vastsky-owner-"
_LINK_TARGET = re.compile(r"[1-9][0-9]*:[0-9]+")
# Exists while steps have begun. Those releases ignore its target, and remove it with their links.
_MARKER = f"{_LINK}begun"
# systemd's UIDS-GIDS.md assigns this range to nothing.
_FIRST_SPARE_ID = 2_000_000_000


def plan(moves: Step, used: set[str], displaced: Step) -> tuple[list[Step], Step]:
    """Returns three steps, of which the second is `moves`, and the new value of `displaced`.

    Files that already have a wanted ID get the former one in exchange. `displaced` maps their
    present ID to their original one, to which they return once it is free.

    >>> plan({"u1": "u2"}, {"u1", "u2"}, {})
    ([{'u2': 'u2000000000'}, {'u1': 'u2'}, {'u2000000000': 'u1'}], {'u1': 'u2'})
    """
    vacate = {new: _spare(new[0], used | {new}) for new in moves.values() if new in used}
    taken = (used - moves.keys()) | {*moves.values(), *vacate.values()}
    homes = {at: home for at, home in displaced.items() if at in used and at not in moves}
    homes = {vacate.get(at, at): home for at, home in ({at: at for at in vacate} | homes).items()}
    settle = {}
    for at, home in homes.items():
        if home not in taken:
            settle[at] = home
            taken.add(home)
    for old, new in moves.items():
        if new in vacate and vacate[new] not in settle and old not in taken:
            settle[vacate[new]] = old
    away = {settle.get(at, at): home for at, home in homes.items() if settle.get(at) != home}
    return [vacate, moves, settle], away


def _spare(kind: str, used: set[str]) -> str:
    candidates = (f"{kind}{number}" for number in itertools.count(_FIRST_SPARE_ID))
    return next(each for each in candidates if each not in used)


def _read(path: str) -> str:
    with open(path, "rb") as file:  # clients would wait for the import of pathlib
        return os.fsdecode(file.read())


def _mount_id(file: int) -> str:
    return _read(f"/proc/self/fdinfo/{file}").partition("mnt_id:")[2].split()[0]


def _open_mount(point: str, file_system: str) -> str:
    """Returns a path in /proc that always leads to the top directory of the mount at `point`.
    Raises OSError unless that mount has this "NUMBER TYPE"."""
    top = os.open(point, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW)
    path, own_id = f"/proc/self/fd/{top}", _mount_id(top)
    for row in (line.split(" ") for line in _read("/proc/self/mountinfo").split("\n")):
        is_top = row[0] == own_id and row[4] == os.readlink(path) == point
        if is_top and f"{row[2]} {row[row.index('-') + 1]}" == file_system:
            return path
    os.close(top)
    raise OSError(errno.EXDEV, "the volume is not mounted there", point)


def _files(top: str) -> Iterator[str]:
    """Yields a path in /proc for each file, and for a directory after its contents. No link is
    followed, even if it replaces a directory meanwhile, and no other mount is entered."""
    stack = [(os.open(top, os.O_PATH), iter(os.listdir(top)))]
    try:
        device, mount = os.fstat(stack[0][0]).st_dev, _mount_id(stack[0][0])
        while stack:
            opened, names = stack[-1]
            if (name := next(names, None)) is None:
                yield f"/proc/self/fd/{opened}"
                os.close(stack.pop()[0])
                continue
            with contextlib.suppress(FileNotFoundError):
                file = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=opened)
                status = os.fstat(file)
                is_directory = stat.S_ISDIR(status.st_mode)
                # Reading the ID is slow, and a file on the same device is the volume's anyway.
                if (is_directory or status.st_dev != device) and _mount_id(file) != mount:
                    os.close(file)
                    continue
                inside = os.listdir(f"/proc/self/fd/{file}") if is_directory else []
                stack.append((file, iter(inside)))
    finally:
        for opened, _ in stack:
            os.close(opened)


def _ids(path: str) -> tuple[str, str]:
    status = os.stat(path)
    return f"u{status.st_uid}", f"g{status.st_gid}"


def _used_ids(top: str) -> set[str]:
    used: set[str] = set()
    for path in _files(top):
        used.update(_ids(path))
        for name in filter(_ACLS.__contains__, os.listxattr(path)):
            entries = _ACL_ENTRY.iter_unpack(os.getxattr(path, name)[_ACL_HEADER_BYTES:])
            used.update(f"{_ACL_KINDS[tag]}{n}" for tag, _, n in entries if tag in _ACL_KINDS)
    return used


def _change_acl(path: str, name: str, step: Step) -> None:
    old, entries = os.getxattr(path, name), []
    for tag, permissions, number in _ACL_ENTRY.iter_unpack(old[_ACL_HEADER_BYTES:]):
        moved = step.get(f"{_ACL_KINDS.get(tag)}{number}")
        entries.append((tag, int(moved[1:]) if moved else number, permissions))
    packed = (_ACL_ENTRY.pack(tag, permissions, n) for tag, n, permissions in sorted(entries))
    if (new := old[:_ACL_HEADER_BYTES] + b"".join(packed)) != old:
        os.setxattr(path, name, new)


def _save_privileges(path: str, attributes: list[str]) -> bytes:
    mode = os.stat(path).st_mode
    capabilities = os.getxattr(path, _CAPABILITIES) if _CAPABILITIES in attributes else b""
    if stat.S_ISDIR(mode) or not (capabilities or mode & (stat.S_ISUID | stat.S_ISGID)):
        return b""
    saved = stat.S_IMODE(mode).to_bytes(2) + capabilities
    _set_if_space(path, _PRIVILEGES, saved)
    return saved


def _restore_privileges(path: str, saved: bytes) -> None:
    os.chmod(path, int.from_bytes(saved[:2]))
    if saved[2:]:
        os.setxattr(path, _CAPABILITIES, saved[2:])
    _remove(path, _PRIVILEGES)


def _change_file(path: str, step: Step) -> None:
    attributes = os.listxattr(path)
    saved = os.getxattr(path, _PRIVILEGES) if _PRIVILEGES in attributes else b""
    uid, gid = (int(step[each][1:]) if each in step else -1 for each in _ids(path))
    if (uid, gid) != (-1, -1):
        saved = saved or _save_privileges(path, attributes)
        os.chown(path, uid, gid)
    if saved:
        _restore_privileges(path, saved)
    for name in filter(_ACLS.__contains__, attributes):
        _change_acl(path, name, step)


def _set_if_space(path: str, name: str, value: bytes) -> bool:
    try:
        os.setxattr(path, name, value)
    except OSError as error:
        if error.errno not in _NO_SPACE:
            raise
        return False
    return True


def _remove(path: str, name: str) -> None:
    if name in os.listxattr(path):
        os.removexattr(path, name)


def _is_roots_link(path: str) -> bool:
    return os.path.islink(path) and os.lstat(path).st_uid == 0


class _Volume:
    """`record` has the owner's `name` and `ids` at the last mount, the `displaced` IDs, and the
    steps that have `begun`. These are `unmarked` if there was no space for _MARKER.

    The first mount cannot tell whether the top directory's group was chosen, or is the account's on
    another head. If files already have the account's group, it changes only the top directory, and
    records both groups as `unsettled`. A head on which the account has the former one undoes that.
    """

    def __init__(self, top: str) -> None:
        self.top, self.marker = top, f"{top}/{_MARKER}"
        stored = os.getxattr(top, _RECORD) if _RECORD in os.listxattr(top) else b"{}"
        self.record: dict[str, Any] = json.loads(stored)

    def save(self, **changes: object) -> bool:
        """Returns False if there is no space for the record."""
        if self.record | changes == self.record:
            return True
        self.record |= changes
        text = json.dumps(self.record, separators=(",", ":")).ljust(_RECORD_BYTES)
        is_saved = _set_if_space(self.top, _RECORD, text.encode())
        self.flush()
        return is_saved

    def flush(self) -> None:
        import ctypes  # noqa: PLC0415  # most mounts change nothing, and clients wait for them

        top = os.open(self.top, os.O_RDONLY)
        failed = ctypes.CDLL(None, use_errno=True).syncfs(top)
        os.close(top)
        if failed:
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    def apply(self, step: Step) -> None:
        for path in _files(self.top):
            try:
                _change_file(path, step)
            except OSError as error:
                raise OSError(error.errno, error.strerror, os.readlink(path)) from None
        self.flush()

    def links(self) -> list[str]:
        paths = (f"{self.top}/{name}" for name in os.listdir(self.top) if name.startswith(_LINK))
        links = filter(_is_roots_link, paths)
        return [path for path in links if _LINK_TARGET.fullmatch(os.readlink(path))]

    def mark(self) -> bool:
        """Returns False if the marker cannot be created."""
        with contextlib.suppress(OSError):
            os.symlink("begun", self.marker)
        self.flush()
        return _is_roots_link(self.marker)

    def unmark(self) -> None:
        if _is_roots_link(self.marker):
            os.unlink(self.marker)
            self.flush()

    def remove_links(self) -> None:
        for path in self.links():
            os.unlink(path)
            self.flush()

    def drop_stale_steps(self) -> None:
        """Once a service has run, the undo could give the files of two accounts the same ID."""
        begun = self.record.get("begun")
        if begun and not (self.record.get("unmarked") or _is_roots_link(self.marker)):
            moves = ", ".join(f"{old} to {new}" for step in begun for old, new in step.items())
            sys.stdout.write(
                f"an interrupted change of owners ({moves}) is not undone, because the volume has"
                " been used since; check the owners of its files, as with `find -nouser`\n"
            )
            self.save(begun=[])

    def undo(self) -> None:
        self.drop_stale_steps()
        while begun := self.record.get("begun"):
            self.apply({new: old for old, new in begun[-1].items()})
            self.remove_links()
            self.save(begun=begun[:-1])
        self.unmark()

    def undo_older_release(self) -> None:
        """Such a change has given some of the top directory's files the IDs in a link."""
        for path in self.links():
            uid, _, gid = os.readlink(path).partition(":")
            pairs = zip((f"u{uid}", f"g{gid}"), _ids(self.top), strict=True)
            self.apply({new: old for new, old in pairs if "0" not in (new[1:], old[1:])})
        self.remove_links()

    def change(self, steps: list[Step], wanted: tuple[str, str]) -> None:
        vacate, moves, _ = steps
        begun: list[Step] = []
        self.record["unmarked"] = not self.mark()
        for step in filter(None, steps):
            begun = [*begun, step]
            # A full volume must still be served, but an exchange is too risky without a record.
            if not self.save(begun=begun) and vacate:
                self.record["begun"] = begun[:-1]
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            if step is moves:
                target = f"{wanted[0][1:]}:{wanted[1][1:]}"
                with contextlib.suppress(OSError):  # undoes a change whose record was not saved
                    os.symlink(target, f"{self.top}/{_LINK}{target}")
                self.flush()
            self.apply(step)
            self.remove_links()

    def give_to(self, name: str, wanted: tuple[str, str], *, is_new: bool) -> None:
        present = _ids(self.top)
        # An administrator or an older release may have changed the owner since it was recorded.
        is_recorded = "ids" in self.record and present[0] in ("u0", self.record["ids"][0])
        former = tuple(self.record["ids"]) if is_recorded else present
        displaced = self.record["displaced"] if is_recorded else {}
        is_new = self.record.get("name", name) != name or (is_new and not is_recorded)
        unsettled = self.record.get("unsettled", []) if is_recorded and not is_new else []
        is_undone = unsettled[:1] == [wanted[1]]
        targets = (wanted[0], unsettled[1]) if is_undone else wanted
        # Root's files belong to no service, and root needs none of its own.
        pairs = () if "u0" in (former[0], wanted[0]) else zip(former, targets, strict=True)
        moves = {old: new for old, new in pairs if old != new and "g0" not in (old, new)}
        used = _used_ids(self.top) if moves else set()
        moves = {old: new for old, new in moves.items() if old in used}
        if moves and former[0] == wanted[0] and wanted[1] in used and not (is_recorded or is_new):
            unsettled, moves = [former[1], wanted[1]], {}
        if is_new:
            # Nothing shows that these IDs are another head's, so none is exchanged.
            keeps_files = wanted[0] in used
            moves = {old: new for old, new in moves.items() if not (keeps_files or new in used)}
        if moves:
            steps, displaced = plan(moves, used, displaced)
            self.change(steps, targets)
            for new in steps[0]:
                sys.stdout.write(
                    f"other files had the ID {new} of {name}; they keep a separate one\n"
                )
        if not is_recorded or is_undone or _ids(self.top)[0] != wanted[0]:
            os.chown(self.top, int(wanted[0][1:]), int(wanted[1][1:]))
        self.finish(name, wanted, displaced, [] if is_undone else unsettled)

    def finish(
        self, name: str, ids: tuple[str, str], displaced: Step, unsettled: list[str]
    ) -> None:
        if not self.save(
            name=name, ids=list(ids), displaced=displaced, unsettled=unsettled, begun=[]
        ):
            _remove(self.top, _RECORD)
            self.flush()
        self.unmark()


def set_owner(top: str, name: str, uid: int, gid: int, *, is_new: bool = False) -> None:
    """Raises OSError after it has undone as much as it can. `is_new` means that this head has just
    served the volume with another owner, or with none."""
    volume = _Volume(top)
    volume.undo()
    volume.undo_older_release()
    try:
        volume.give_to(name, (f"u{uid}", f"g{gid}"), is_new=is_new)
    except OSError:
        with contextlib.suppress(OSError):
            volume.undo()
        raise


def main(point: str, file_system: str, *owner: str) -> int:
    """`owner` is NAME UID GID [new]. Without it, an interrupted change is only undone. Returns the
    number of an error as the exit status."""
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))  # one for each level
    top = point
    try:
        top = _open_mount(point, file_system)
        if owner:
            name, uid, gid, *flags = owner
            set_owner(top, name, int(uid), int(gid), is_new="new" in flags)
        else:
            _Volume(top).undo()
    except OSError as error:
        path = f"{error.filename or top}/".replace(f"{top}/", f"{point}/", 1).rstrip("/")
        sys.stdout.write(f"{path}: {error.strerror}\n")
        return error.errno or 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
