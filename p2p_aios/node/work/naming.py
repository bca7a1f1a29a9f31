"""Tells a closed network the name in a founder's entry. Only a private genesis has names."""

import logging
from pathlib import Path
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.activation.records import active_version
from p2p_aios.ledger.membership.records import NAME, member_record
from p2p_aios.ledger.state import State
from p2p_aios.node.founding import read_document
from p2p_aios.node.parts import Parts
from p2p_aios.types.founding import FounderEntry
from p2p_aios.types.membership import NameMember

PAUSE_S: Final = 2.0
log = logging.getLogger(__name__)


async def name_founder(parts: Parts, key: KeyPair, entry_file: Path) -> None:
    """Returns when the validator has a name, or cannot get this one."""
    try:
        while _lacks_name(parts, key) and (name := _read_name(entry_file, key)):
            sent = await parts.transactions.submit_own(key, NameMember(name))
            await trio.sleep(PAUSE_S)
            while parts.transactions.mempool.contains(sent):
                await trio.sleep(PAUSE_S)
    except (Invalid, Unavailable) as fault:
        log.warning("this validator has no name; `aios network name` gives it one: %s", fault)


def _lacks_name(parts: Parts, key: KeyPair) -> bool:
    with parts.chain.state() as reader:
        state = State(reader)
        return (active_version(state, NAME) or 1) > 1 and not member_record(state, key.address).name


def _read_name(file: Path, key: KeyPair) -> str:
    entry = read_document(file) if file.exists() else None
    if isinstance(entry, FounderEntry) and entry.claim.validator_key == key.public_key:
        return entry.claim.name
    return ""
