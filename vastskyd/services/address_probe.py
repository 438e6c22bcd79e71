"""Asks a link whether a machine has an address, without claiming it."""

import asyncio
import logging
import socket
import struct
import time
from collections.abc import Callable, Container
from contextlib import suppress
from functools import partial
from ipaddress import ip_interface
from typing import Final

from vastskyd.kernel import networks
from vastskyd.services import neighbours
from vastskyd.services.neighbours import ETH_P_ARP, LinkLayer
from vastskyd.services.tcp_table import address_text

log = logging.getLogger(__name__)

# RFC 5227 waits for seconds, to allow for a link that has just come up. Here a user waits.
_ROUNDS: Final = 3
_ROUND_S = 0.2
_SOLICITATION, _ADVERTISEMENT = 135, 136
_SOURCE_OPTION, _TARGET_OPTION = 1, 2
_SOLICITED_NODE: Final = socket.inet_pton(socket.AF_INET6, "ff02::1:ff00:0")[:13]


async def holder(address: str, floating: Container[str] = ()) -> str:
    """See `VolumeTarget.address_holder`. `floating` are the addresses of this head's volumes."""
    try:
        return await asyncio.to_thread(_holder, address, floating)
    except OSError as error:
        log.warning("cannot check whether %s is in use: %s", address, error.strerror or error)
        return ""


def _holder(text: str, floating: Container[str]) -> str:
    address = ip_interface(text)
    if str(address.ip) in floating:
        return ""  # the head withdraws it from one volume before it gives it to another
    if any(each.ip == address.ip for each in networks.interfaces()):
        return "localhost"
    link = networks.link_in(str(address.network))
    if not link or (layer := neighbours.link_layer(link)) is None:
        return ""
    return (_ask_by_arp if address.version == 4 else _solicit)(layer, address.ip.packed)


def _ask_by_arp(layer: LinkLayer, ip: bytes) -> str:
    """The sender's address is zero (RFC 5227), so no cache changes, and Linux does not answer as a
    proxy (arp_process)."""
    size = len(layer.hardware)

    def sender(packet: bytes, _source: str) -> str:
        hardware, claimed = packet[8 : 8 + size], packet[8 + size : 12 + size]
        return hardware.hex(":") if claimed == ip else ""

    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as receiver:
        receiver.bind((layer.link, ETH_P_ARP))
        return _first_answer(receiver, partial(layer.request, bytes(4), ip), sender)


def _solicit(layer: LinkLayer, ip: bytes) -> str:
    """An ordinary solicitation. One for duplicate address detection would make a machine that is
    just adding the address give it up."""
    message = struct.pack("!B7x16s", _SOLICITATION, ip) + layer.option(_SOURCE_OPTION)
    group = (address_text(_SOLICITED_NODE + ip[13:]), 0, 0, socket.if_nametoindex(layer.link))

    def sender(packet: bytes, source: str) -> str:
        if packet[:1] != bytes((_ADVERTISEMENT,)) or packet[8:24] != ip:
            return ""
        expected = layer.option(_TARGET_OPTION)
        option = packet[24 : 24 + len(expected)]
        return option[-len(layer.hardware) :].hex(":") if option[:2] == expected[:2] else source

    with neighbours.discovery_socket() as link:
        link.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, layer.link.encode())
        return _first_answer(link, lambda: link.sendto(message, socket.MSG_DONTWAIT, group), sender)


def _first_answer(
    receiver: socket.socket, ask: Callable[[], object], sender: Callable[[bytes, str], str]
) -> str:
    """`sender` returns who claims the address in a packet from a source, or ""."""
    for _ in range(_ROUNDS):
        ask()
        deadline_s = time.monotonic() + _ROUND_S
        with suppress(TimeoutError):
            while (left_s := deadline_s - time.monotonic()) > 0:
                receiver.settimeout(left_s)
                packet, source = receiver.recvfrom(256)
                if found := sender(packet, source[0]):
                    return found
    return ""
