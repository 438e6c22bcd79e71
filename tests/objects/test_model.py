"""Compares the store with a model in memory, over random sequences of operations."""

import hashlib
import random
from dataclasses import dataclass

import pytest
from msgspec.structs import replace

from tests.objects.gateways import SMALL, assert_no_leaks, get, payload, stream
from tests.tiers import long_except
from vastskyd.objects import errors
from vastskyd.objects.index import files
from vastskyd.objects.values import Attributes, Selector

STEPS = 150
# Few distinct bytes, so that keys share prefixes. They include both extremes of the byte order.
ALPHABET = b"//ab\x00\xff"


@dataclass
class Version:
    id: str
    data: bytes | None
    etag: str = ""
    vtime: int = 0
    vname: bytes = b""
    tag: str = ""


class RefusedError(Exception):
    pass


class Run:
    def __init__(self, store, seed):
        self.store = store
        self.random = random.Random(seed)
        self.keys = [self.text(1, 4) for _ in range(12)] + [b"\xff" * 1024, b"a/" + b"\xff" * 1022]
        self.versioning = "off"
        self.versions = {key: [] for key in self.keys}  # newest first
        self.uploads = {}

    def text(self, shortest, longest):
        return bytes(self.random.choices(ALPHABET, k=self.random.randint(shortest, longest)))

    def body(self):
        return payload(self.random.choice([0, 1, 100, SMALL - 1, SMALL]), self.random.random())

    def current(self, key):
        return next((each for each in self.versions[key][:1] if each.data is not None), None)

    def add(self, key, info, data, etag="", vname=b""):
        history = self.versions[key]
        assert (info.version_id == "null") == (self.versioning != "enabled")
        assert all(info.vtime > each.vtime for each in history)
        if info.version_id == "null":
            history[:] = [each for each in history if each.id != "null"]
        assert info.version_id not in [each.id for each in history]
        history.insert(0, Version(info.version_id, data, etag, info.vtime, vname))

    async def set_versioning(self, key):
        state = self.random.choice(["enabled", "enabled", "suspended"])
        await self.store.update_bucket("b", lambda old: replace(old, versioning=state))
        self.versioning = state

    async def put(self, key):
        data, vname = self.body(), self.random.choice([b"", b"x", b"\xff"])
        body = self.random.choice([data, stream(data, 5000)])
        info = await self.store.put("b", key, body, vname=vname)
        self.add(key, info, data, hashlib.md5(data).hexdigest(), vname)

    async def refused_put(self, key):
        def refuse(info):
            raise RefusedError(info and info.etag)

        with pytest.raises(RefusedError) as raised:
            await self.store.put("b", key, payload(100), condition=refuse)
        assert raised.value.args[0] == (self.current(key) and self.current(key).etag)

    async def delete(self, key):
        marker = await self.store.delete("b", key)
        if self.versioning == "off":
            assert marker is None
            self.versions[key].clear()
        else:
            self.add(key, marker, None)

    def select(self, key):
        history = self.versions[key]
        some = self.random.choice(history or [Version("0" * 16, None)])
        selector, matches = self.random.choice(
            [
                (Selector(), lambda each: True),
                (Selector(some.id), lambda each: each.id == some.id),
                (Selector(vname=b"x"), lambda each: each.vname == b"x"),
                (Selector(vtime=some.vtime), lambda each: each.vtime == some.vtime),
                (Selector(at_time=some.vtime - 1), lambda each: each.vtime < some.vtime),
            ]
        )
        return selector, next(filter(matches, history), None)

    async def delete_version(self, key):
        selector, expected = self.select(key)
        removed = await self.store.delete_version("b", key, selector)
        assert (removed and removed.version_id) == (expected and expected.id)
        if expected:
            self.versions[key].remove(expected)

    async def read(self, key):
        selector, expected = self.select(key)
        if expected is None or expected.data is None:
            with pytest.raises(errors.NoSuchKeyError) as raised:
                await self.store.open("b", key, selector)
            marker = raised.value.marker
            assert (marker and marker.version_id) == (expected and expected.id)
            return
        reader = await self.store.open("b", key, selector)
        assert reader.info == await self.store.head("b", key, selector)
        assert (reader.info.version_id, reader.info.etag) == (expected.id, expected.etag)
        assert reader.info.is_latest == (expected is self.versions[key][0])
        assert reader.info.attributes.tags.get("t", "") == expected.tag
        start, end = (self.random.randrange(len(expected.data) + 3) for _ in range(2))
        assert await reader.read(start, end) == expected.data[start:end]

    async def tag(self, key):
        selector, expected = self.select(key)
        if expected and expected.data is not None:
            expected.tag = str(self.random.random())
            tags = Attributes(tags={"t": expected.tag})
            await self.store.update_attributes("b", key, lambda _: tags, selector)

    async def upload(self, key):
        if len(self.uploads) < 4:
            key = self.random.choice([key, self.keys[0]])
            self.uploads[key, (await self.store.create_upload("b", key)).id] = {}
        name, parts = self.random.choice(list(self.uploads.items()))
        for number in self.random.choices([1, 2, 3, 10_000], k=2):
            parts[number] = self.body() or b"x"
            await self.store.put_part("b", *name, number, parts[number])
        listed = await self.store.list_parts("b", *name)
        assert [(part.number, part.size) for part in listed] == sorted(
            (number, len(data)) for number, data in parts.items()
        )
        action = self.random.randrange(5)
        if action == 0:
            await self.store.abort_upload("b", *name)
            del self.uploads[name]
        elif action < 3:
            await self.complete(name, self.uploads.pop(name))

    async def complete(self, name, parts):
        numbers = sorted(self.random.sample(sorted(parts), self.random.randint(1, len(parts))))
        digests = [hashlib.md5(parts[number]).digest() for number in numbers]
        listed = [(number, digest.hex()) for number, digest in zip(numbers, digests, strict=True)]
        info = await self.store.complete_upload("b", *name, listed)
        etag = f"{hashlib.md5(b''.join(digests)).hexdigest()}-{len(numbers)}"
        self.add(name[0], info, b"".join(parts[number] for number in numbers), etag)
        assert [part.number for part in await self.store.object_parts(info)] == numbers

    async def check_listing(self, method, entries, describe):
        prefix, after = self.text(0, 1), self.random.choice([b"", self.text(0, 3)])
        delimiter = self.random.choice([b"", b"/", b"/", b"\xff", b"a/", b"\0"])
        expected = []
        for entry in entries:
            head, found, _ = entry[0][len(prefix) :].partition(delimiter or b"none")
            item = (prefix + head + found,) if found else entry
            if entry[0].startswith(prefix) and item[0] > after and item not in expected:
                expected.append(item)
        limit, position = self.random.choice([1, 2, 3, 1000]), {"after": after}
        while True:
            page = await method("b", prefix=prefix, delimiter=delimiter, limit=limit, **position)
            wanted, expected = expected[:limit], expected[limit:]
            assert [describe(each) for each in page.entries] == [w for w in wanted if w[1:]]
            assert page.prefixes == [w[0] for w in wanted if not w[1:]]
            assert page.truncated == bool(expected)
            if not page.truncated:
                return
            position = {"after": page.next_key} | (
                {"after_id": page.next_id} if page.next_id else {}
            )

    async def list(self, _):
        keys = sorted(self.versions)
        await self.check_listing(
            self.store.list_objects,
            [(key, len(now.data), now.etag) for key in keys if (now := self.current(key))],
            lambda entry: (entry.key, entry.size, entry.etag),
        )
        await self.check_listing(
            self.store.list_versions,
            [
                (key, each.id, position == 0, each.data is None)
                for key in keys
                for position, each in enumerate(self.versions[key])
            ],
            lambda entry: (entry.key, entry.version_id, entry.is_latest, entry.is_marker),
        )
        await self.check_listing(
            self.store.list_uploads, sorted(self.uploads), lambda entry: (entry.key, entry.id)
        )


@pytest.mark.parametrize("seed", long_except(range(10), 0))
async def test_store_behaves_like_the_model(core, seed):
    run = Run(core, seed)
    weights = {run.put: 6, run.refused_put: 1, run.delete: 2, run.delete_version: 2}
    weights |= {run.read: 5, run.tag: 1, run.upload: 2, run.list: 4}
    for step in range(STEPS):
        weights[run.set_versioning] = step > STEPS // 4
        (action,) = run.random.choices(list(weights), list(weights.values()))
        await action(run.random.choice(run.keys))
    await assert_no_leaks(core)
    for key, history in run.versions.items():
        stored = [each for each in history if each.data is not None]
        assert [each.info.version_id for each in await core.locate("b", key)] == [
            each.id for each in stored
        ]
        for each in stored:
            assert await get(core, key, Selector(each.id)) == each.data
        for each in history:
            await core.delete_version("b", key, Selector(each.id))
    assert await core.count_objects("b") == 0
    await core.delete_bucket("b")
    await assert_no_leaks(core)
    assert await core.index.scan(files.usage) == []
