"""Properties of the parsers: they return a correct value or raise S3Error."""

import contextlib
from urllib.parse import quote, urlencode
from xml.etree import ElementTree

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vastskyd.objects.s3 import (
    acl,
    attributes,
    checksums,
    conditions,
    copies,
    cors,
    documents,
    lifecycle,
    multipart,
    tags,
    writes,
)
from vastskyd.objects.s3.chunked import ChunkDecoder
from vastskyd.objects.s3.errors import S3Error
from vastskyd.objects.s3.target import parse_target, to_text
from vastskyd.objects.values import Attributes, Checksum


def joined(*fragments):
    noise = st.binary(max_size=3).map(to_text)
    return st.lists(st.sampled_from(fragments) | noise, max_size=10).map("".join)


@given(st.binary(max_size=40), st.dictionaries(st.text(min_size=1), st.text(), max_size=3))
def test_targets_round_trip(key, query):
    target = parse_target(f"/bucket/{quote(key)}?{urlencode(query)}")
    assert target[1:4] == ("bucket", key, query)


@given(joined("/", "//", "b", "%", "%2", "%2F", "%ff", "?", "&", "=", "+", "versionId", "http://"))
def test_fuzzed_targets_and_tags(text):
    for parse in (
        parse_target,
        copies.parse_source,
        lambda x: tags.from_headers({"x-amz-tagging": x}),
    ):
        with contextlib.suppress(S3Error):
            parse(text)


@given(joined("-", ",", "0", "7", "9" * 20, "²", " "), st.integers(0, 20))
def test_fuzzed_ranges_lie_within_the_object(text, size):
    for parse in (conditions.parse_range, conditions.parse_copy_range):
        with contextlib.suppress(S3Error):
            selected = parse(f"bytes={text}", size)
            assert selected is None or 0 <= selected[0] < selected[1] <= size


@given(
    joined("Fri, ", "24 May ", "2013 ", "0001-01-01", "9" * 30, "T", "00:00:00", " GMT", "+9999")
)
def test_fuzzed_dates(text):
    conditions.parse_http_date(text)
    with contextlib.suppress(S3Error):
        conditions.delete_condition(None, None, text)


@given(joined("0", "3", "abc", "\r\n", "\n", ";chunk-signature=", "a:b", "f" * 16))
def test_fuzzed_unsigned_chunks(text):
    data, decoder = text.encode(errors="surrogateescape"), ChunkDecoder(None)
    with contextlib.suppress(S3Error):
        assert all(bytes(piece) in data for piece in decoder.feed(data))
        decoder.finish()


def parsing(root, parse):
    return lambda data: parse(documents.parse(data, root))


VALID = {
    "<Delete><Quiet>true</Quiet><Object><Key>k</Key><VersionId>v</VersionId><Size>1</Size>"
    "<LastModifiedTime>2020-01-01</LastModifiedTime></Object></Delete>": writes.parse_deletions,
    "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e</ETag><ChecksumCRC32>c"
    "</ChecksumCRC32></Part></CompleteMultipartUpload>": multipart.parse_part_list,
    "<AccessControlPolicy><Owner><ID>vastsky</ID></Owner><AccessControlList><Grant><Grantee><ID>"
    "vastsky</ID></Grantee><Permission>FULL_CONTROL</Permission></Grant></AccessControlList>"
    "</AccessControlPolicy>": acl.parse_policy,
    "<C><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"
    "<MaxAgeSeconds>1</MaxAgeSeconds></CORSRule></C>": parsing("C", cors.parse_rules),
    "<L><Rule><Status>Enabled</Status><Filter><And><Prefix>p</Prefix></And></Filter><Expiration>"
    "<Days>1</Days></Expiration></Rule></L>": parsing("L", lifecycle.parse_rules),
    "<T><Tag><Key>k</Key><Value>v</Value></Tag></T>": parsing(
        "T", lambda root: tags.parse_tag_set(root, 10)
    ),
}


@given(st.sampled_from(list(VALID)), st.data())
def test_fuzzed_documents(text, data):
    VALID[text](text.encode())
    root = ElementTree.fromstring(text)
    parent = data.draw(st.sampled_from([each for each in root.iter() if len(each)]))
    child = data.draw(st.sampled_from(list(parent)))
    child.text = data.draw(st.text(max_size=4) | st.integers().map(str))
    parent.remove(child)
    child.extend(map(ElementTree.Element, data.draw(st.sets(st.just(child.tag)))))
    parent.extend([child] * data.draw(st.integers(0, 2)))
    document = ElementTree.tostring(root)
    cut = data.draw(st.integers(0, len(document)))
    for each in (document, document[:cut] + data.draw(st.binary(max_size=3)) + document[cut:]):
        with contextlib.suppress(S3Error):
            VALID[text](each)


@pytest.mark.parametrize(
    "document",
    [
        b'<!DOCTYPE A [<!ENTITY e "x">]><A>&e;</A>',
        b'<!DOCTYPE A SYSTEM "a.dtd"><A/>',
        '<!DOCTYPE A [<!ENTITY e "x">]><A>&e;</A>'.encode("utf-16"),
        b"<A>" * 9 + b"</A>" * 9,
        b"<A>" + b"<B/>" * documents.ELEMENTS_MAX + b"</A>",
        b"<B/>",
        b"",
    ],
    ids=["entity", "external", "utf-16", "deep", "wide", "root", "empty"],
)
def test_unsafe_documents_are_refused(document):
    with pytest.raises(S3Error, match="MalformedXML"):
        documents.parse(document, "A")


@given(joined("<B>", "&amp;", "]]>", "\r", "\x00", '"', "\uffff", "é"))
def test_text_stays_text_in_xml(text):
    (child,) = ElementTree.fromstring(documents.render("A", [("B", text)]))
    assert not len(child)
    for written, read in zip(text, child.text or "", strict=True):
        assert read == written or (read == "\ufffd" and not written.isprintable())


@given(st.dictionaries(st.binary(max_size=3), st.binary(max_size=6), max_size=4))
def test_any_metadata_yields_valid_headers(metadata):
    headers = attributes.to_headers(Attributes(metadata=metadata))
    assert not set(b"\r\n\0") & set("".join([*headers, *headers.values()]).encode())
    present = sum(name.startswith("x-amz-meta-") for name in headers)
    assert present + int(headers.get("x-amz-missing-meta", 0)) == len(metadata)


def checksum(algorithm, data):
    digest = checksums.new_digest(algorithm)
    digest.update(data)
    return checksums.encode(digest.digest())


@given(
    st.sampled_from(["CRC32", "CRC32C", "CRC64NVME"]), st.lists(st.integers(0, 70000), max_size=3)
)
def test_combined_crc_equals_the_crc_of_the_whole(algorithm, sizes):
    parts = [bytes([size % 251]) * size for size in sizes]
    scheme = Checksum(algorithm, type=checksums.FULL_OBJECT)
    combined = checksums.combine(scheme, [(checksum(algorithm, each), len(each)) for each in parts])
    assert combined.value == checksum(algorithm, b"".join(parts))
