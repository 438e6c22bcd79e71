"""`vastskyctl policy`, and what other commands show of policies."""

import json
import shlex

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.policies import VolumePolicy


def test_options_become_a_policy(run: Run, cluster: FakeCluster) -> None:
    line = (
        "policy create db --label env=prod --snapshot-every 1h --keep 6 --backup-every 7d --to nas"
        " --at 'Sun 02:00' --time-zone UTC --keep-weekly 4 --no-standby --no-protect --replace"
    )
    assert run(*shlex.split(line)).stdout == "policy db applies to new volumes\n"
    run("policy", "create", "empty")
    full, empty = (each for each in cluster.asked if isinstance(each, requests.CreatePolicy))
    assert (full.replace, empty.replace) == (True, False)
    assert empty.policy == VolumePolicy(name="empty")
    assert full.policy == VolumePolicy(
        name="db", labels=("env=prod",), snapshot_every_s=3600, snapshot_keep=6,
        backup_every_s=7 * 86400, target="nas", at="Sun 02:00", time_zone="UTC", keep_weekly=4,
        standby=(), protected=False,
    )  # fmt: skip


def test_list_tells_a_setting_that_is_off_from_an_omitted_one(run: Run) -> None:
    assert run("policy", "list").stdout.split()[6:] == ["prod", "env=prod", "-", "no", "any", "yes"]
    (policy,) = json.loads(run("policy", "list", "--json").stdout)["policies"]
    assert (policy["snapshot_every_s"], policy["backup_every_s"]) == (None, 0)
