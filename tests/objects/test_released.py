"""A store that an earlier release wrote gives the same answers, and accepts changes."""

import re

import pytest
from botocore.exceptions import ClientError

from tests.objects.program.process import run
from tests.objects.s3.gateway import Gateway
from tests.samples import lost, previous, require_history, sample, since
from tools.releases.history import RELEASES, run_python
from tools.releases.samples import object_store
from tools.releases.samples.text import unpack, unpack_directory
from vastskyd.objects.program.directory import read_credentials


@since(2)
def test_store_of_the_release(version, index_url, tmp_path, request):
    released = sample(version, "objects")["postgres" if index_url else "sqlite"]
    if index_url:
        request.getfixturevalue("postgres").sql(unpack(released["dump"]).decode(), index_url)
    gateway = Gateway(tmp_path, index_url=index_url)
    unpack_directory(released["files"], gateway.directory)
    (key,) = read_credentials(gateway.directory).values()
    with gateway:
        s3 = gateway.client(key)
        assert list(lost(released["answers"], object_store.read(s3))) == []

        name = {"Bucket": "plain", "Key": "open"}
        (found,) = s3.list_multipart_uploads(Bucket="plain")["Uploads"]
        upload = name | {"UploadId": found["UploadId"]}
        listed = s3.list_parts(**upload)["Parts"]
        parts = [{"PartNumber": each["PartNumber"], "ETag": each["ETag"]} for each in listed]
        s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        assert s3.get_object(**name)["Body"].read() == object_store.PART + object_store.TWO_BLOCKS

        (marker,) = s3.list_object_versions(Bucket="versioned")["DeleteMarkers"]
        name = {"Bucket": "versioned", "Key": marker["Key"]}
        s3.delete_object(**name, VersionId=marker["VersionId"])
        assert s3.get_object(**name)["Body"].read() == object_store.TWO_BLOCKS

        if RELEASES[version].level > 2:
            locked = s3.list_object_versions(**object_store.LOCKED)["Versions"]
            assert len(locked) == 3
            for each in locked:
                name = {"Key": each["Key"], "VersionId": each["VersionId"]}
                with pytest.raises(ClientError, match="AccessDenied"):
                    s3.delete_object(**object_store.LOCKED, **name)


@pytest.mark.long
@previous
def test_program_keeps_its_options(version):
    require_history(version)
    released = run_python(version, "-m", "vastskyd.objects.program", "--help").decode()
    old, new = (
        set(re.findall(r"^ +(--[\w-]+)", text, re.M)) for text in (released, run("--help").stdout)
    )
    assert {"--listen"} < old <= new
