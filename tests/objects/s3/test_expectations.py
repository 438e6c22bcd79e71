"""Details of requests and responses on which particular clients rely."""

import tracemalloc

import botocore.session
import pytest
from botocore.exceptions import ClientError

from tests.objects.s3.gateway import refused
from vastskyd.objects.s3 import documents
from vastskyd.objects.s3.errors import S3Error

RULE = {"Status": "Enabled", "Expiration": {"Days": 1}}


@pytest.mark.parametrize(
    "scope",
    [
        "<Filter>logs/</Filter>",
        "<Filter><And>logs/</And></Filter>",
        "<Filter><Prefix/>logs/</Filter>",
        "<Filter>logs/<Prefix/></Filter>",
        '<Filter Prefix="logs/"/>',
        '<Prefix value="logs/"/>',
        "<Filter/>logs/",
    ],
)
def test_misplaced_prefix_does_not_expire_the_bucket(gateway, bucket, scope):
    rule = f"<Rule>{scope}<Status>Enabled</Status><Expiration><Days>1</Days></Expiration></Rule>"
    body = f"<LifecycleConfiguration>\n {rule}\n</LifecycleConfiguration>".encode()
    target = f"/{bucket}?lifecycle"
    assert gateway.request("PUT", target, body=body).outcome == (400, "MalformedXML")
    valid = body.replace(scope.encode(), b"<Filter>\n</Filter>")
    assert gateway.request("PUT", target, body=valid).status == 200


@pytest.mark.parametrize(
    ("method", "query", "body"),
    [
        ("PUT", "tagging", b"<Tagging><TagSet>a=b</TagSet></Tagging>"),
        ("POST", "delete", b"<Delete><Object><Key>k</Key>version</Object></Delete>"),
    ],
)
def test_stray_text_is_refused(gateway, bucket, method, query, body):
    assert gateway.request(method, f"/{bucket}?{query}", body=body).outcome == (400, "MalformedXML")


def test_huge_tag_is_refused_before_it_is_parsed():
    data = b"<A" + b"".join(b' xmlns:a%d=">"' % n for n in range(50_000)) + b"/>"
    tracemalloc.start()
    try:
        with pytest.raises(S3Error, match="MalformedXML"):
            documents.parse(data, "A")
        assert tracemalloc.get_traced_memory()[1] < len(data)
    finally:
        tracemalloc.stop()


def test_lifecycle_configuration_is_returned_as_it_was_written(s3, bucket):
    scopes = [{}, {"Prefix": ""}, {"Filter": {}}, {"Filter": {"And": {"Prefix": "a"}}}]
    scopes += [{"Filter": {"Prefix": f"customer-{n:04}/logs/"}} for n in range(996)]
    rules = [{"ID": f"rule-{n}", **scope, **RULE} for n, scope in enumerate(scopes)]
    name = "TransitionDefaultMinimumObjectSize"
    request = {"Bucket": bucket, "LifecycleConfiguration": {"Rules": rules}}
    for given in ({name: "varies_by_storage_class"}, {}):
        written = s3.put_bucket_lifecycle_configuration(**request, **given)
        read = s3.get_bucket_lifecycle_configuration(Bucket=bucket)
        assert written[name] == read[name] == given.get(name, "all_storage_classes_128K")
        assert read["Rules"] == rules
    with refused(400, "InvalidArgument"):
        s3.put_bucket_lifecycle_configuration(**request, **{name: "other"})


def test_only_subresources_change_what_a_get_returns(gateway, bucket):
    gateway.run(gateway.store.put(bucket, b"k", b"data"))
    for query in ("1712345678", "download", "v=", "v=2", "location=home"):
        assert gateway.request("GET", f"/{bucket}/k?{query}").body == b"data"
    model = botocore.session.get_session().get_service_model("s3")
    for name in model.operation_names:
        if query := model.operation_model(name).http["requestUri"].partition("{Key+}?")[2]:
            assert gateway.request("HEAD", f"/{bucket}/k?{query}").status == 501, query


def test_parameters_that_are_not_part_of_s3_are_ignored(gateway, bucket):
    for query in ("x-user", "x-user=a", "metadata=true"):
        assert gateway.request("PUT", f"/{bucket}/k?{query}", body=b"data").status == 200
        assert b"<Key>k</Key>" in gateway.request("GET", f"/{bucket}?list-type=2&{query}").body
    missing = gateway.request("GET", f"/{bucket}?lifecycle&withUpdatedAt=true")
    assert missing.outcome == (404, "NoSuchLifecycleConfiguration")
    for method, query in [
        ("PUT", "future"),
        ("PUT", "versionId=1"),
        ("PUT", "partNumber=1"),
        ("DELETE", "retention=1"),
        ("DELETE", "x-user=a&future"),
    ]:
        assert gateway.request(method, f"/{bucket}/k?{query}").status == 501
    as_mc = {"x-amz-tagging-directive": "ACCESS"}
    assert gateway.request("GET", f"/{bucket}/k", as_mc).body == b"data"


def test_cacheable_responses_vary_by_origin(gateway, bucket):
    gateway.run(gateway.store.put(bucket, b"k", b"data"))
    for key in ("k", "missing", ""):
        for headers in ({}, {"Origin": "http://other.test"}, {"If-None-Match": "*"}):
            assert gateway.request("GET", f"/{bucket}/{key}", headers).headers["Vary"] == "Origin"


@pytest.mark.parametrize(
    "headers",
    [
        {"Content-Encoding": "aws-chunked", "x-amz-decoded-content-length": "5"},
        {"Content-Encoding": "gzip, aws-chunked"},
        {"x-amz-decoded-content-length": "5"},
    ],
)
def test_chunk_framing_is_not_stored(gateway, bucket, headers):
    body = b"5\r\nhello\r\n0\r\n\r\n"
    headers = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD", **headers}
    assert gateway.request("PUT", f"/{bucket}/k", headers, body).status == 400
    headers |= {"Content-Length": "", "Transfer-Encoding": "chunked"}
    assert (
        gateway.request("PUT", f"/{bucket}/k", headers, b"f\r\n%b\r\n0\r\n\r\n" % body).status
        == 400
    )
    assert gateway.request("HEAD", f"/{bucket}/k").status == 404


def test_error_documents_have_the_elements_that_clients_read(s3, bucket):
    def error(operation, **parameters):
        with pytest.raises(ClientError) as caught:
            operation(**{"Bucket": bucket, "Key": "k"} | parameters)
        return caught.value.response["Error"]

    assert error(s3.get_object)["Key"] == "k"
    assert error(s3.get_object, Bucket="missing")["BucketName"] == "missing"
    assert error(s3.copy_object, CopySource=f"{bucket}/source")["Key"] == "source"
    assert error(s3.list_parts, UploadId="u")["UploadId"] == "u"
    s3.put_object(Bucket=bucket, Key="k", Body=b"data")
    assert error(s3.get_object, Range="bytes=4-")["ActualObjectSize"] == "4"
    assert error(s3.put_object, IfNoneMatch="*")["Condition"] == "If-None-Match"
    assert error(s3.put_object, IfMatch="other")["Condition"] == "If-Match"
    assert "pre-conditions" in error(s3.get_object, IfMatch="other")["Message"]


def test_multipart_copy_may_begin_with_a_metadata_directive(gateway, bucket):
    headers = {"x-amz-metadata-directive": "REPLACE"}
    assert gateway.request("POST", f"/{bucket}/k?uploads", headers).status == 200
