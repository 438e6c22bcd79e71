"""Gateways on a fenced volume, on another store's database, or without one of their sets."""

import asyncio
import os

import pytest
from botocore.exceptions import ClientError

from tests.objects.cluster.units import Volume
from tests.objects.gateways import SMALL, payload
from tests.waiting import block_until
from vastskyd.model.errors import DeviceError
from vastskyd.objects.cluster import lease
from vastskyd.objects.errors import UnavailableError


def status_of(client) -> int:
    try:
        return client.list_buckets()["ResponseMetadata"]["HTTPStatusCode"]
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]


@pytest.mark.long
def test_a_gateway_whose_volume_refuses_writes_does_not_answer(site):
    """After a failover, it would accept the keys of that time until vastskyd returns."""
    site.create()
    own = site.add_set(1)
    client, path = own.client(), own.mount / lease.FILE_NAME
    assert status_of(client) == 200
    (own.mount / "link").symlink_to(own.mount)
    (own.mount / "link").replace(path)
    block_until(lambda: status_of(client) == 503)
    assert status_of(site.index.client()) == 200
    path.unlink()
    assert status_of(client) == 200


async def test_a_request_waits_for_a_write_that_hangs(tmp_path):
    os.mkfifo(tmp_path / lease.FILE_NAME)
    with pytest.raises(UnavailableError, match="timed out"):
        await lease.Lease(tmp_path, wait_s=0.01).check()
    os.close(await asyncio.to_thread(os.open, tmp_path / lease.FILE_NAME, os.O_RDONLY))


@pytest.mark.long
def test_the_database_of_another_store_is_refused(site, postgres):
    used, other = postgres.new_database(), postgres.new_database()
    site.index.change(index_url=used)
    second = Volume(site, 0, new=True, index_url=used)
    site.index.start("gateway")
    site.index.wait_until_ready()

    def restart(volume: Volume, **members) -> None:
        if "gateway" in volume.processes:
            volume.kill("gateway")
        volume.change(**members)
        volume.start("gateway")
        volume.wait_until_ready()

    with pytest.raises(DeviceError, match="index of another store"):
        restart(second)
    restart(second, index_url=other)
    restart(site.index)  # a first start can be repeated
    with pytest.raises(DeviceError, match="index of another store"):
        restart(site.index, new=False, index_url=other)
    adopted = Volume(site, 0, index_url=used)
    restart(adopted)
    with pytest.raises(DeviceError, match="index of another store"):
        restart(adopted, index_url=other)


@pytest.mark.long
def test_a_set_that_the_store_lacks_is_reported_while_it_has_files(site):
    site.create()
    own, client = site.add_set(1), site.index.client()
    client.create_bucket(Bucket="bucket")
    client.put_object(Bucket="bucket", Key="a", Body=payload(SMALL))
    own.kill("gateway")
    del site.routes[1]
    site.publish()
    block_until(lambda: site.index.ask().report.lost_sets == (1,))
    client.delete_object(Bucket="bucket", Key="a")
    block_until(lambda: not site.index.ask().report.lost_sets)


@pytest.mark.long
def test_files_that_a_set_lacks_are_counted_until_their_objects_are_deleted(site):
    site.create()
    own, client = site.add_set(1), site.index.client()
    client.create_bucket(Bucket="bucket")
    for key in "ab":
        client.put_object(Bucket="bucket", Key=key, Body=payload(SMALL))
    own.kill("gateway")
    for each in own.mount.glob("set-*/*/*/*"):
        each.unlink()
    own.start("gateway")
    own.wait_until_ready()
    client.put_object(Bucket="bucket", Key="c", Body=payload(SMALL))
    block_until(lambda: own.ask().report.missing_files == 2)
    client.delete_object(Bucket="bucket", Key="a")
    block_until(lambda: own.ask().report.missing_files == 1)
