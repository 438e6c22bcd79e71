"""An S3 client that keeps writing and reading, and verifies every answer.

It runs on the lab's machine, because an emulated CPU would make it too slow. Each line on its
standard input makes it write some more, read everything back, and print a summary.
"""

import json
import os
import random
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

import boto3
from botocore import exceptions
from botocore.config import Config

from tools.cluster.checks import require

BUCKET = "verified"
SDK_DEFAULTS = "defaults"
"""The mode with boto3's own timeouts and retries. Otherwise each request is sent once."""
_SLOTS = 8
# The first size is stored in the index.
_SIZES = (2_000, 40_000, 40_001)
_PAUSE_S = 0.5
_TIMEOUT_S = 15
_CHECK_LIMIT_S = 600
_UNREACHABLE = (
    exceptions.ConnectionError,
    exceptions.HTTPClientError,
    exceptions.IncompleteReadError,
)


def content(key: str, number: int) -> bytes:
    generator = random.Random(f"{key} {number}")
    return generator.randbytes(_SIZES[number % len(_SIZES)])


def presigned_get(url: str, key_id: str, secret: str, key: str) -> str:
    session = boto3.Session(key_id, secret, region_name="us-east-1")
    s3 = session.client("s3", endpoint_url=url, config=Config(signature_version="s3v4"))
    return str(s3.generate_presigned_url("get_object", {"Bucket": BUCKET, "Key": key}))


class Verifier:
    def __init__(self, url: str, ca_file: str, key_id: str, secret: str, mode: str = "") -> None:
        config = Config(proxies={})
        if mode != SDK_DEFAULTS:
            once = {"total_max_attempts": 1}
            config = config.merge(Config(retries=once, connect_timeout=3, read_timeout=_TIMEOUT_S))
        session = boto3.Session(key_id, secret, region_name="us-east-1")
        self._s3 = session.client("s3", endpoint_url=url, config=config, verify=ca_file)
        self._keys = [f"key-{slot}" for slot in range(_SLOTS)]
        # The acknowledged write of each key, and one whose result is unknown.
        self._possible: dict[str, list[int]] = {}
        self._attempts = self._puts = self._failures = 0
        self._answered_s = time.monotonic()
        self._stall_s = 0.0

    def _call(self, method: str, **arguments: object) -> Any:
        """Returns None if the store is unavailable. Any other error ends the client."""
        try:
            answer = getattr(self._s3, method)(Bucket=BUCKET, **arguments)
            return answer["Body"].read() if "Body" in answer else answer
        except exceptions.ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != 503:
                raise
        except _UNREACHABLE as error:
            require("CERTIFICATE_VERIFY_FAILED" not in str(error), str(error))
        self._failures += 1
        return None

    def _put(self) -> None:
        self._attempts += 1
        number, slot = self._attempts, self._attempts % _SLOTS
        key = self._keys[slot]
        if self._call("put_object", Key=key, Body=content(key, number)) is None:
            # It may take effect at any later time, so the key is not written again.
            if key in self._possible:
                self._possible[key].append(number)
            self._keys[slot] = f"key-{_SLOTS + number}"
            return
        self._possible[key] = [number]
        self._puts += 1
        now_s = time.monotonic()
        self._stall_s, self._answered_s = max(self._stall_s, now_s - self._answered_s), now_s

    def _get(self, key: str) -> bool:
        data = self._call("get_object", Key=key)
        expected = [content(key, number) for number in self._possible[key]]
        require(data is None or data in expected, f"{key} has stale or wrong data")
        return data is not None

    def _list(self) -> bool:
        if (page := self._call("list_objects_v2")) is None:
            return False
        missing = self._possible.keys() - {each["Key"] for each in page.get("Contents", ())}
        require(not missing, f"not listed: {missing}")
        return True

    def _step(self) -> None:
        self._put()
        if self._possible:
            self._get(random.choice(list(self._possible)))
        time.sleep(_PAUSE_S)

    def _check(self) -> dict[str, object]:
        deadline_s, wanted = time.monotonic() + _CHECK_LIMIT_S, self._puts + _SLOTS
        while self._puts < wanted or not (all(map(self._get, self._possible)) and self._list()):
            require(time.monotonic() < deadline_s, "the store does not answer")
            self._step()
        stall_s, self._stall_s, self._answered_s = self._stall_s, 0.0, time.monotonic()
        return {"puts": self._puts, "failures": self._failures, "stall_s": round(stall_s, 1)}

    def run(self) -> None:
        self._s3.create_bucket(Bucket=BUCKET)
        self._s3.put_object(Bucket=BUCKET, Key="first", Body=content("first", 1))
        self._possible["first"] = [1]
        while True:
            while not select.select([sys.stdin], [], [], 0)[0]:
                self._step()
            if not sys.stdin.readline():
                return
            print(json.dumps(self._check()), flush=True)


class Client:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def check(self) -> dict[str, float]:
        """Returns the counts so far, and the longest time without a PUT since the last check."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        with suppress(BrokenPipeError):
            os.write(self._process.stdin.fileno(), b"\n")
        summary = self._process.stdout.readline()
        require(bool(summary), "the S3 client has failed; see its traceback")
        return dict(json.loads(summary))

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)


@contextmanager
def verifying_client(prefix: Sequence[str], *arguments: str) -> Iterator[Client]:
    """`arguments` are those of Verifier. The object `first` is written once, to a set."""
    command = [*prefix, sys.executable, "-m", __name__, *arguments]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as process:
        try:
            yield Client(process)
        finally:
            process.kill()


if __name__ == "__main__":
    Verifier(*sys.argv[1:]).run()
