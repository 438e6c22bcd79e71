"""Copies that change only metadata or take long, and a read that races with an overwrite."""

import asyncio

import pytest
from botocore.exceptions import ClientError

from tests.objects.gateways import SMALL, data_files, payload
from vastskyd.objects.errors import NoSpaceError
from vastskyd.objects.s3 import copies, server
from vastskyd.objects.writer import Writer


@pytest.mark.parametrize("versioned", [False, True])
def test_metadata_change_writes_data_only_for_a_further_version(gateway, s3, bucket, versioned):
    at = {"Bucket": bucket, "Key": "k"}
    s3.put_object(**at, Body=payload(SMALL))
    if versioned:
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    before = set(data_files(gateway.directory))
    s3.copy_object(**at, CopySource=at, MetadataDirective="REPLACE", Metadata={"a": "b"})
    assert len(set(data_files(gateway.directory)) - before) == versioned
    read = s3.get_object(**at)
    assert (read["Metadata"], read["Body"].read()) == ({"a": "b"}, payload(SMALL))


@pytest.mark.parametrize("fails", [False, True])
def test_long_copy_sends_white_space(s3, bucket, monkeypatch, fails):
    async def observed(request, response, piece):
        await write_piece(request, response, piece)
        if piece == b" ":
            sent.set()

    async def slow(*args):
        sent.clear()
        await sent.wait()
        if fails:
            raise NoSpaceError("full")
        return await receive(*args)

    sent, write_piece, receive = asyncio.Event(), server.write_piece, Writer.receive
    etag = s3.put_object(Bucket=bucket, Key="k", Body=b"data")["ETag"]
    at = {"Bucket": bucket, "Key": "copy"}
    part = {"UploadId": s3.create_multipart_upload(**at)["UploadId"], "PartNumber": 1}
    monkeypatch.setattr(copies, "SILENCE_S", 0.01)
    monkeypatch.setattr(server, "write_piece", observed)
    monkeypatch.setattr(Writer, "receive", slow)
    at["CopySource"] = f"{bucket}/k"
    if fails:
        with pytest.raises(ClientError, match="InsufficientStorage"):
            s3.copy_object(**at)
    else:
        assert s3.copy_object(**at)["CopyObjectResult"]["ETag"] == etag
        assert s3.upload_part_copy(**at, **part)["CopyPartResult"]["ETag"] == etag


def test_get_starts_again_if_its_parts_are_replaced(gateway, s3, bucket, monkeypatch):
    async def upload():
        at = bucket, b"k", (await store.create_upload(bucket, b"k")).id
        parts = [await store.put_part(*at, number, bytes(1024)) for number in range(1, 11)]
        await store.complete_upload(*at, [(part.number, part.etag) for part in parts])

    async def open_and_overwrite(*args):
        reader = await type(store).open(store, *args)
        await store.put(bucket, b"k", b"new")
        return reader

    store = gateway.store
    gateway.run(upload())
    monkeypatch.setitem(vars(store), "open", open_and_overwrite)
    assert s3.get_object(Bucket=bucket, Key="k")["Body"].read() == b"new"
