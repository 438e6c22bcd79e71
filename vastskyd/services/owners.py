"""Shows the files of a mounted volume with this head's IDs of their owner: see steps/owners.bash.

A copy of this file runs as a program, so it imports only the standard library.

The files keep the IDs that the owner had at the first mount, which an attribute of the top
directory records. If this head's IDs differ, an ID-mapped mount (mount_setattr(2)) replaces the
plain one. The map is a permutation, so it never merges the files of two accounts.
"""

import contextlib
import errno
import itertools
import json
import os
import pwd
import sys
import time
from collections.abc import Iterator
from typing import Any

Ids = tuple[int, int]
"""A uid and a gid."""
IdMap = dict[int, int]
"""The ID that a mount shows for a stored one. Other IDs are shown unchanged."""

_RECORD = "trusted.vastsky.owner"
# The record keeps its size, so that it can be replaced on a full file system.
_RECORD_BYTES = 400
# Up to 0.10.0, heads changed every file. Links of root's with this prefix exist meanwhile.
_LINK = ".vastsky-owner-"
_ID_COUNT = 2**32 - 1
_UNUSABLE_STATUS = 3
# The top directory can be huge, and clients wait.
_SAMPLED_FILES = 1000
# A snapshot keeps the mount busy for a moment.
_UNMOUNT_PAUSES_S = (0.05, 0.2, 0.8, 2)

# include/uapi/linux/{sched,fcntl,mount}.h, and umount(2)
_CLONE_NEWUSER = 0x10000000
_AT_EMPTY_PATH = 0x1000
_OPEN_TREE_CLONE = 0x1
_MOUNT_ATTR_IDMAP = 0x100000
_MOVE_MOUNT_EMPTY_PATHS = 0x04 | 0x40
_UMOUNT_NOFOLLOW = 0x8


class UnfinishedChangeError(Exception):
    """An earlier release has left one account's files with two IDs, which no map can join."""


def permutation(stored: int, wanted: int, displaced: int | None = None) -> IdMap:
    """Returns a map that shows `stored` as `wanted`. Files that have `wanted` get the other ID in
    exchange. Those to which 0.10.0 has given `displaced` in such an exchange get their own again.

    >>> permutation(1, 2), permutation(1, 2, displaced=3)
    ({1: 2, 2: 1}, {1: 2, 2: 3, 3: 1})
    """
    # Root's files belong to no service, and root needs none of its own.
    if stored == wanted or 0 in (stored, wanted):
        return {}
    if not displaced or displaced in (stored, wanted):
        return {stored: wanted, wanted: stored}
    return {stored: wanted, wanted: displaced, displaced: stored}


def ranges(id_map: IdMap) -> Iterator[tuple[int, int, int]]:
    """Yields the lines of a uid_map or gid_map (user_namespaces(7)) that covers all IDs.

    >>> list(ranges({1: 2, 2: 1}))
    [(0, 0, 1), (1, 2, 1), (2, 1, 1), (3, 3, 4294967292)]
    """
    start = 0
    for stored in (*sorted(id_map), _ID_COUNT):
        if start < stored:
            yield start, start, stored - start
        if stored in id_map:
            yield stored, id_map[stored], 1
        start = stored + 1


def _number(text: str) -> int:
    """Reads an ID of the record, such as "u1000" or "g1000"."""
    if not 0 <= (number := int(text[1:])) < _ID_COUNT:
        raise ValueError(text)
    return number


def _has_replaced(top: str, gid: int, expected: int) -> bool:
    """Returns whether the top directory's `gid` has taken the place of the expected one. An
    administrator may also give the directory alone to another group."""
    if gid in (0, expected):
        return False
    with os.scandir(top) as entries:
        for each in itertools.islice(entries, _SAMPLED_FILES):
            with contextlib.suppress(FileNotFoundError):  # the service may be running
                if each.stat(follow_symlinks=False).st_gid == expected:
                    return False
    return True


class _Record:
    """The attribute of the top directory. Heads of 0.10.0 read and write it too."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self.name = str(fields["name"])
        self.ids = _number(fields["ids"][0]), _number(fields["ids"][1])
        # The owner's gid on the head that has last mounted the volume, then and after a `groupmod`.
        shown = fields.get("shown", fields["ids"][1])
        self._shown_gid = _number(shown)
        self._renumbered_gid = _number(fields.get("renumbered", shown))
        self._fields = fields
        self._displaced = {home: _number(at) for at, home in fields.get("displaced", {}).items()}
        # 0.10.0 could not tell whether this gid was the owner's on another head.
        self._unsettled = [_number(each) for each in fields.get("unsettled", [])[:1]]

    def maps(self, wanted: Ids) -> tuple[IdMap, IdMap]:
        uid, gid = self.ids
        users = permutation(uid, wanted[0], self._displaced.get(f"u{uid}"))
        groups = permutation(gid, wanted[1], self._displaced.get(f"g{gid}"))
        return users, {} if wanted[1] in self._unsettled else groups

    def updated(self, top: str, head: str, gid: int) -> dict[str, Any]:
        """Returns the fields for a head with this gid. After `groupmod`, an administrator may have
        given the new gid to the files, perhaps through the last mount's map."""
        fields = self._fields | {"shown": f"g{gid}", "head": head}
        fields.pop("renumbered", None)
        # On the last head, another head's gid may belong to any group.
        last_gid = gid if self._fields.get("head", head) == head else self._renumbered_gid
        if last_gid != self._shown_gid:
            _, last_map = self.maps((self.ids[0], self._shown_gid))
            found = os.stat(top).st_gid
            if last_gid in (found, last_map.get(found)) and _has_replaced(top, found, self.ids[1]):
                fields |= {"ids": [f"u{self.ids[0]}", f"g{found}"], "unsettled": []}
        return fields

    def stored(self, shown: Ids) -> Ids:
        """Returns the stored IDs of the files that this head has shown with these."""
        try:
            owner = pwd.getpwnam(self.name)
        except (KeyError, ValueError):
            return shown
        maps = self.maps((owner.pw_uid, owner.pw_gid))
        users, groups = ({new: old for old, new in each.items()} for each in maps)
        return users.get(shown[0], shown[0]), groups.get(shown[1], shown[1])


def _read_fields(top: str) -> dict[str, Any]:
    if _RECORD in os.listxattr(top):
        with contextlib.suppress(TypeError, ValueError):
            return dict(json.loads(os.getxattr(top, _RECORD)))
    return {}


def _valid_record(fields: dict[str, Any], top_uid: int) -> _Record | None:
    """An administrator may have changed the files' owner since it was recorded."""
    with contextlib.suppress(AttributeError, LookupError, TypeError, ValueError):
        record = _Record(fields)
        return record if top_uid in (0, record.ids[0]) else None
    return None


def _save(top: str, fields: dict[str, Any]) -> None:
    try:
        os.setxattr(top, _RECORD, json.dumps(fields).ljust(_RECORD_BYTES).encode())
    except OSError as error:
        # A full volume must still be served. The top directory's owner then replaces the record.
        if error.errno not in (errno.ENOSPC, errno.EDQUOT, errno.EPERM, errno.EROFS):
            raise
    directory = os.open(top, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def _is_roots_link(path: str) -> bool:
    return os.path.islink(path) and os.lstat(path).st_uid == 0


def _check_finished(top: str, fields: dict[str, Any], *, is_recorded: bool) -> None:
    """As in 0.10.0, steps that have `begun` count only with their link, unless there was no space
    for it. The top directory can be huge, so it is searched only without a record."""
    if fields.get("begun") and fields.get("unmarked"):
        raise UnfinishedChangeError(f"run `setfattr -x {_RECORD}` on its top directory")
    names = [f"{_LINK}begun"] if fields.get("begun") else []
    if not is_recorded:
        names += (each for each in os.listdir(top) if each.startswith(_LINK) and ":" in each)
    if any(_is_roots_link(f"{top}/{each}") for each in names):
        raise UnfinishedChangeError(f"delete {_LINK}* in its top directory")


def _unrecorded_ids(top: str, wanted: Ids) -> Ids:
    """Returns the IDs of the owner's files, which may come from another host."""
    status = os.stat(top)
    if 0 in (status.st_uid, wanted[0]):
        return wanted
    if status.st_uid != wanted[0] or _has_replaced(top, status.st_gid, wanted[1]):
        return status.st_uid, status.st_gid or wanted[1]
    return wanted


def owner_maps(top: str, name: str, wanted: Ids, head: str, *, is_new: bool) -> tuple[IdMap, IdMap]:
    """Returns the maps of uids and gids, and gives the top directory to a new owner. `is_new` means
    that this head has just served the volume with another owner, or with none."""
    status, fields = os.stat(top), _read_fields(top)
    record = _valid_record(fields, status.st_uid)
    _check_finished(top, fields, is_recorded=record is not None)
    if record is None:
        ids = wanted if is_new else _unrecorded_ids(top, wanted)
    elif record.name != name or record.ids[0] == 0 != wanted[0]:
        ids, record = record.stored(wanted), None
    else:
        ids = record.ids
    if status.st_uid != ids[0]:
        os.chown(top, *ids)
    if record is None:
        stored = [f"u{ids[0]}", f"g{ids[1]}"]
        updated = {"name": name, "ids": stored, "displaced": {}}
        updated |= {"shown": f"g{wanted[1]}", "head": head}
    else:
        updated = record.updated(top, head, wanted[1])
    if updated != fields:
        _save(top, updated)
    return _Record(updated).maps(wanted)


def _call(function: str, *arguments: object) -> int:
    import ctypes  # noqa: PLC0415  # most mounts need no map, and clients wait for them

    result: int = getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")
    return result


def _user_namespace(users: IdMap, groups: IdMap) -> int:
    """Returns a descriptor of a namespace with these maps. Only a process can create one."""
    import signal  # noqa: PLC0415

    if (child := os.fork()) == 0:
        try:
            _call("unshare", _CLONE_NEWUSER)
            signal.raise_signal(signal.SIGSTOP)
        finally:
            os._exit(1)
    if not os.WIFSTOPPED(os.waitpid(child, os.WUNTRACED)[1]):
        reason = "this head cannot create a user namespace; see `sysctl user.max_user_namespaces`"
        raise OSError(errno.EPERM, reason)
    try:
        for name, id_map in (("uid_map", users), ("gid_map", groups)):
            with open(f"/proc/{child}/{name}", "w", encoding="ascii") as file:
                file.write("".join("{} {} {}\n".format(*each) for each in ranges(id_map)))
        return os.open(f"/proc/{child}/ns/user", os.O_RDONLY)
    finally:
        os.kill(child, signal.SIGKILL)
        os.waitpid(child, 0)


def _mapped_copy(top: int, users: IdMap, groups: IdMap) -> int:
    """Returns a descriptor of a mount that is not attached yet. Unlike the option X-mount.idmap,
    this needs no recent mount(8), and does not read the file system from the volume again."""
    import ctypes  # noqa: PLC0415

    copy = _call("open_tree", top, b"", _OPEN_TREE_CLONE | _AT_EMPTY_PATH)
    attributes = (ctypes.c_uint64 * 4)(_MOUNT_ATTR_IDMAP, 0, 0, _user_namespace(users, groups))
    size = ctypes.c_size_t(ctypes.sizeof(attributes))
    _call("mount_setattr", copy, b"", _AT_EMPTY_PATH, attributes, size)
    return copy


def _replace_mount(point: str, copy: int) -> None:
    for pause_s in (*_UNMOUNT_PAUSES_S, None):
        try:
            _call("umount2", os.fsencode(point), _UMOUNT_NOFOLLOW)
            break
        except OSError as error:
            if error.errno != errno.EBUSY or pause_s is None:
                raise
            time.sleep(pause_s)
    _call("move_mount", copy, b"", _open_directory(point), b"", _MOVE_MOUNT_EMPTY_PATHS)


def _read(path: str) -> str:
    with open(path, "rb") as file:  # clients would wait for the import of pathlib
        return os.fsdecode(file.read())


def _open_directory(point: str) -> int:
    """Raises OSError if the path contains a link."""
    opened = os.open(point, os.O_PATH | os.O_DIRECTORY | os.O_NOFOLLOW)
    if os.readlink(f"/proc/self/fd/{opened}") != point:
        raise OSError(errno.EXDEV, "the volume is not mounted there")
    return opened


def _check_mount(top: int, point: str, file_system: str) -> None:
    """Raises OSError unless `top` is the top directory of a mount with this "NUMBER TYPE"."""
    own_id = _read(f"/proc/self/fdinfo/{top}").partition("mnt_id:")[2].split()[0]
    for row in (line.split(" ") for line in _read("/proc/self/mountinfo").split("\n")):
        is_top = row[0] == own_id and row[4] == point
        if is_top and f"{row[2]} {row[row.index('-') + 1]}" == file_system:
            return
    raise OSError(errno.EXDEV, "the volume is not mounted there")


def main(point: str, file_system: str, *owner: str) -> int:
    """`owner` is NAME UID GID HEAD [new | renumbered]. With `renumbered`, it only records the gid
    for the next head. Prints the reason for a failure."""
    name, uid, gid, head, *flags = owner
    try:
        top = _open_directory(point)
        _check_mount(top, point, file_system)
        path = f"/proc/self/fd/{top}"
        if "renumbered" in flags:
            _save(path, _read_fields(path) | {"renumbered": f"g{gid}"})
            return 0
        maps = owner_maps(path, name, (int(uid), int(gid)), head, is_new="new" in flags)
        if any(maps):
            copy = _mapped_copy(top, *maps)
            os.close(top)
            _replace_mount(point, copy)
    except UnfinishedChangeError as error:
        sys.stdout.write(f"{error}\n")
        return _UNUSABLE_STATUS
    except OSError as error:
        sys.stdout.write(f"{error.strerror}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
