"""Simulates dm-crypt's cipher: a grain's ciphertext is the volume key and its scrambled number."""

from vastskyd.simulator.kernel.blocks import Bio, Op, Patch

KEY_BITS = 20
_PLAIN_BITS = 40
_MASK = (1 << _PLAIN_BITS) - 1
# Odd, and so invertible. Without it, the parity of two grains would look like plaintext.
_FACTOR = 0x9E3779B97F
_INVERSE = pow(_FACTOR, -1, 1 << _PLAIN_BITS)
UNWRITTEN = _MASK >> 1
"""The noise to which zeros decrypt."""
GARBAGE = UNWRITTEN - 1
"""The noise to which anything else decrypts that was not written with the same key."""


def encrypted(key: int, bio: Bio) -> Bio:
    plain = bio.value
    if isinstance(plain, Patch):
        patch = Patch(lambda stored: _encrypted(key, plain.apply(decrypted(key, stored))))
        return Bio(bio.op, bio.grain, patch)
    return Bio(bio.op, bio.grain, _encrypted(key, plain)) if bio.op is Op.WRITE else bio


def _encrypted(key: int, number: object) -> int:
    if not isinstance(number, int) or abs(number) > UNWRITTEN:
        raise TypeError(f"the simulated cipher cannot hold {number!r}")
    return key << _PLAIN_BITS | number * _FACTOR & _MASK


def decrypted(key: int, stored: object) -> int:
    if not isinstance(stored, int) or stored >> _PLAIN_BITS != key:
        return GARBAGE if stored else UNWRITTEN
    number = stored * _INVERSE & _MASK
    return number if number <= UNWRITTEN else number - _MASK - 1
