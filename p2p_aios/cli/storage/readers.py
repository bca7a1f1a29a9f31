"""Finds the public keys of the people who may read a file."""

import re
from typing import Final

from p2p_aios.cli.key.keyring import key_public
from p2p_aios.crypto.keys import address_of, format_address, parse_address
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client
from p2p_aios.sdk.histories import walk_history
from p2p_aios.types.history import BLOCK_EVENTS_FIRST
from p2p_aios.units import Address, PublicKey

ENTRIES_MAX: Final = 1000


async def find_reader(client: Client, text: str) -> PublicKey:
    """text: a public key in hexadecimal digits, an address, or the name of one of the user's keys.

    Raises as `key_public` and `find_public_key`.
    """
    if _is_address(text):
        return await find_public_key(client, parse_address(text))
    return _read_key(text)


def read_address(text: str) -> Address:
    """The address of a reader, who is named as for `find_reader`. It need not be on the chain."""
    return parse_address(text) if _is_address(text) else address_of(_read_key(text))


def _is_address(text: str) -> bool:
    return text.lower().startswith("aios1")


def _read_key(text: str) -> PublicKey:
    if re.fullmatch("0[23][0-9a-fA-F]{64}", text):
        return PublicKey(bytes.fromhex(text))
    return key_public(text)


async def find_public_key(client: Client, address: Address) -> PublicKey:
    """The key that belongs to an address, from a transaction that it has signed.

    Raises Invalid(`unknown_public_key`), Unavailable(`history_off`).
    """
    async for entry in walk_history(client, address, ENTRIES_MAX):
        if entry.place.index >= BLOCK_EVENTS_FIRST:
            continue
        block = await client.block(entry.place.height, has_transactions=True)
        sender = (block.transactions or ())[entry.place.index].body.sender
        if address_of(sender) == address:
            return sender
    raise Invalid(
        "unknown_public_key",
        f"{format_address(address)} has signed no transaction yet: ask for the public key",
    )
