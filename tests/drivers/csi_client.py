"""A CSI client. In guests it runs as a program: csi_client.py '[[METHOD, FIELDS], ...]'."""

import json
import sys
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict, ParseDict

from vastskyd.drivers.csi.messages import message_class
from vastskyd.drivers.csi.service import service_of

MOUNT = {"mount": {}, "access_mode": {"mode": 1}}
BLOCK = {"block": {}, "access_mode": {"mode": 1}}
SHARED = {"block": {}, "access_mode": {"mode": 5}}
FILES = {"mount": {"fs_type": "nfs"}, "access_mode": {"mode": 5}}


class CallError(Exception):
    """Its text is `CODE: details`."""


def request_for(method: str, fields: dict[str, Any]) -> Any:
    return ParseDict(fields, message_class(f"{method}Request")())


def new_volume(name: str, capability: Any = MOUNT, mib: int = 16, **more: Any) -> dict[str, Any]:
    size = {"required_bytes": mib << 20}
    return {"name": name, "volume_capabilities": [capability], "capacity_range": size, **more}


def call(socket: object, method: str, /, **fields: Any) -> Any:
    with grpc.insecure_channel(f"unix:{socket}") as channel:
        stub = channel.unary_unary(f"/{service_of(method)}/{method}")
        try:
            answer = stub(request_for(method, fields).SerializeToString(), timeout=240)
        except grpc.RpcError as error:
            raise CallError(f"{error.code().name}: {error.details()}") from None
    return message_class(f"{method}Response").FromString(answer)


if __name__ == "__main__":
    for method, fields in json.loads(sys.argv[1]):
        answer = call("/run/vastsky-csi/csi.sock", method, **fields)
    print(json.dumps(MessageToDict(answer, preserving_proto_field_name=True)))
