"""Defines the tables of the index. docs/internals/formats.md explains them."""

import secrets
from collections.abc import Mapping
from typing import Final

from vastskyd.objects.errors import ConfigError
from vastskyd.objects.index.database import Session

VERSION: Final = 1

_TABLES: Final = """
CREATE TABLE store (
    id {text} NOT NULL, schema_version BIGINT NOT NULL, sweep_horizon_ms BIGINT NOT NULL);
CREATE TABLE timers (name {text} PRIMARY KEY, time_ms BIGINT NOT NULL) {clustered};
CREATE TABLE sets (id BIGINT PRIMARY KEY) {clustered};
CREATE TABLE buckets (
    name {text} PRIMARY KEY, created_ms BIGINT NOT NULL, settings {bytes} NOT NULL) {clustered};
CREATE TABLE versions (
    bucket {text} NOT NULL, key {bytes} NOT NULL, sequence BIGINT NOT NULL,
    version_id {text} NOT NULL, marker BIGINT NOT NULL, size BIGINT NOT NULL, etag {text} NOT NULL,
    modified_ms BIGINT NOT NULL, vtime BIGINT NOT NULL, vname {bytes} NOT NULL,
    part_count BIGINT NOT NULL, content {text} NOT NULL, checksum {bytes},
    attributes {bytes} NOT NULL, data_crc BIGINT NOT NULL, data {bytes} NOT NULL);
CREATE UNIQUE INDEX versions_by_key ON versions (bucket, key, sequence DESC);
CREATE TABLE objects (
    bucket {text} NOT NULL, key {bytes} NOT NULL, size BIGINT NOT NULL, etag {text} NOT NULL,
    modified_ms BIGINT NOT NULL, PRIMARY KEY (bucket, key)) {clustered};
CREATE TABLE uploads (
    bucket {text} NOT NULL, key {bytes} NOT NULL, id {text} NOT NULL, created_ms BIGINT NOT NULL,
    attributes {bytes} NOT NULL, checksum {bytes}, PRIMARY KEY (bucket, key, id));
CREATE TABLE parts (
    content {text} NOT NULL, number BIGINT NOT NULL, size BIGINT NOT NULL, etag {text} NOT NULL,
    modified_ms BIGINT NOT NULL, checksum {bytes}, PRIMARY KEY (content, number)) {clustered};
CREATE TABLE files (
    set_id BIGINT NOT NULL, name {text} NOT NULL, content {text} NOT NULL, number BIGINT NOT NULL,
    size BIGINT NOT NULL, PRIMARY KEY (set_id, name)) {clustered};
CREATE INDEX files_by_content ON files (content, number);
CREATE TABLE deletions (
    set_id BIGINT NOT NULL, queued_ms BIGINT NOT NULL, name {text} NOT NULL,
    PRIMARY KEY (name, set_id)) {clustered};
CREATE INDEX deletions_by_time ON deletions (set_id, queued_ms)
"""
ADDED_TABLE: Final = "deletion_sizes"
_ADDED: Final = """CREATE TABLE IF NOT EXISTS deletion_sizes (
    name {text} NOT NULL, set_id BIGINT NOT NULL, size BIGINT NOT NULL, PRIMARY KEY (name, set_id),
    FOREIGN KEY (name, set_id) REFERENCES deletions ON DELETE CASCADE) {clustered}"""


def new_id() -> str:
    return secrets.token_hex(16)


async def create(session: Session, dialect: Mapping[str, str], store_id: str = "") -> None:
    for statement in _TABLES.format_map(dialect).split(";"):
        await session.run(statement)
    await session.run("INSERT INTO store VALUES ($1, $2, 0)", store_id or new_id(), VERSION)


async def migrate(session: Session, dialect: Mapping[str, str]) -> None:
    """Adds what release 0.4.0 lacks. Its gateways can still use the index, so VERSION stays."""
    await session.run(_ADDED.format_map(dialect))


async def identify(session: Session) -> str:
    """Returns the store's ID, or raises ConfigError if this release cannot use the schema."""
    ((store_id, version),) = await session.run("SELECT id, schema_version FROM store")
    if version != VERSION:
        raise ConfigError(
            f"The index has schema version {version}, but this release supports only {VERSION}."
        )
    return str(store_id)
