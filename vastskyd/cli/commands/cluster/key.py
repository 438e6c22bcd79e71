"""Defines the commands of `vastskyctl cluster key`."""

import os
import stat
import sys
from contextlib import suppress
from functools import partial

from vastskyd.cli.aliases import group
from vastskyd.cli.connect import connect
from vastskyd.cli.job_wait import check_request
from vastskyd.cli.new_file import make_private
from vastskyd.cli.notices import warn
from vastskyd.cli.options import json_option, option
from vastskyd.cli.outcome import excused, outcome, wants_json
from vastskyd.cli.output.text import print_result, say
from vastskyd.cli.secrets import CommandWithSecret, file_option, secret_from
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.keys import SECRET_DIGITS, id_of_key, make_key
from vastskyd.model.errors import ConflictError, DeviceError


@group
def key() -> None:
    """Create and load the key of encrypted volumes."""


@key.command()
@option("--replace", field=requests.SetKey.replace, is_flag=True)
@option("--if-not-exists", is_flag=True,
        help="Succeed if the cluster has a key, unless the output goes to a file.")  # fmt: skip
@json_option
def create(replace: bool, if_not_exists: bool) -> None:
    """Create the cluster's key for encrypted volumes, and print it.

    The key is printed only once, and is not stored. Keep a copy outside the cluster: without it,
    encrypted volumes and their backups cannot be read. Then load it on each head.

    \b
    Example:
      (umask 077; set -C; vastskyctl cluster key create > cluster.key)

    With --json: NewKey.
    """
    text = make_key(os.urandom(SECRET_DIGITS // 2).hex())
    request = requests.SetKey(key_id=id_of_key(text), replace=replace)
    with connect() as client:
        present = client.ask(requests.ShowStatus(brief=True), views.ClusterStatus).key_id
        if present and not replace:
            error = ConflictError(
                f"the cluster already has key {present}",
                hint="load it with `vastskyctl cluster key load`, or use --replace to give new"
                " volumes another key",
            )
            # The shell may just have truncated the only copy of the key.
            raise excused(error) if if_not_exists and not _is_file() else error
        check_request(client, request)
        _print(views.NewKey(key=text, key_id=request.key_id))
        client.ask(request, requests.Done)
    if not wants_json():
        say(
            f"created key {request.key_id}; keep a copy outside the cluster, and run `vastskyctl"
            " cluster key load` on each head",
            err=True,
        )


def _print(new: views.NewKey) -> None:
    """Prints and flushes the key, so that its user has it before the cluster does."""
    try:
        if _is_file() and not make_private(sys.stdout.buffer):
            warn("other users can read the key's file, because its file system ignores modes")
        print_result(new, new.key, changed=True)
        sys.stdout.flush()
        if _is_file():
            os.fsync(sys.stdout.fileno())
    except OSError as error:
        raise DeviceError(f"cannot write the key: {error.strerror}") from None


def _is_file() -> bool:
    with suppress(OSError):
        return stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode)
    return False


@key.command(cls=CommandWithSecret)
@file_option("--key-file", "Read the key from FILE instead of standard input.")
@option("--replace", field=requests.LoadKey.replace, is_flag=True)
@json_option
def load(key_file: str | None, replace: bool) -> None:
    """Store a key on this head, so that it can attach encrypted volumes.

    Run this once on each head. The key must be the cluster's, or that of one of its volumes. A
    cluster without a key adopts it, unless it has used several; select one with --replace then.

    \b
    Examples:
      vastskyctl cluster key load < cluster.key
      ssh head2 vastskyctl cluster key load < cluster.key

    With --json: LoadedKey.
    \f
    The head keeps the key as an encrypted systemd credential in `/var/lib/vastsky/keys`, bound to
    its TPM if it has one.
    """
    text = secret_from(key_file, "key")
    id_of_key(text)
    with connect() as client:
        chosen = partial(client.ask, requests.ShowStatus(brief=True), views.ClusterStatus)
        before, nodes = chosen().key_id, client.ask(requests.ListNodes(), views.NodeList).nodes
        loaded = client.ask(requests.LoadKey(key=text, replace=replace), views.LoadedKey)
        had_it = any(node.id == loaded.node and loaded.key_id in node.key_ids for node in nodes)
        outcome().changed = not had_it or chosen().key_id != before
    print_result(loaded, f"key {loaded.key_id} is loaded on {loaded.node}")
