"""Keeps each worker's contact, and the list of its open confidential parts."""

import re
from bisect import bisect_left
from dataclasses import replace
from typing import Final

from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.confidential.records import (
    CONFIDENTIAL_WORKERS,
    HOLDERS_MAX,
    PART_HOLDERS,
    ConfidentialWorker,
    PartHolders,
    open_parts_of,
    part_holders,
)
from p2p_aios.ledger.state import State
from p2p_aios.types.compute import JobId
from p2p_aios.types.confidential import UNPAID_MAX, WorkerContact
from p2p_aios.units import Address

_NODE_ADDRESS: Final = re.compile(
    r"(/(ip[46]|dns[46]?)/[A-Za-z0-9_.:%-]+/tcp/[0-9]{1,5})?/p2p/[A-Za-z0-9]+"
)


def check_node(node: str) -> None:
    """Check only the form of a node's address. Raises Invalid(`node_address_malformed`)."""
    if not _NODE_ADDRESS.fullmatch(node):
        raise Invalid(
            "node_address_malformed", "name a node as /ip4/HOST/tcp/PORT/p2p/ID, or as /p2p/ID"
        )


def check_contact(sender: Address, contact: WorkerContact) -> None:
    """Check a new contact. Raises Invalid: `contact_wrong_key`, `node_address_malformed`."""
    if address_of(contact.key) != sender:
        raise Invalid("contact_wrong_key", "the contact must have the public key of the sender")
    check_node(contact.node)


def keep_contact(state: State, worker: Address, contact: WorkerContact | None) -> None:
    """Store the contact of a new offer. With None, the worker takes no further parts."""
    if contact is not None:
        _keep(state, worker, ConfidentialWorker(contact, parts=open_parts_of(state, worker)))
    elif (known := state.get(CONFIDENTIAL_WORKERS, worker)) is not None:
        _keep(state, worker, replace(known, is_offered=False))


def can_hold_part(state: State, worker: Address) -> bool:
    """Tell whether the worker offers confidential work, and its list can take another part."""
    known = state.get(CONFIDENTIAL_WORKERS, worker)
    if known is None or not known.is_offered:
        return False
    return len(known.parts) < UNPAID_MAX if known.parts else len(part_holders(state)) < HOLDERS_MAX


def keep_parts(state: State, worker: Address, parts: tuple[JobId, ...]) -> None:
    """Replace the list of a worker's open parts."""
    known = state.require(CONFIDENTIAL_WORKERS, worker)
    _keep(state, worker, replace(known, parts=parts))
    if bool(parts) != bool(known.parts):
        holders = list(part_holders(state))
        at = bisect_left(holders, worker)
        if parts:
            holders.insert(at, worker)
        else:
            del holders[at]
        state.put(PART_HOLDERS, b"", PartHolders(tuple(holders)) if holders else None)


def _keep(state: State, worker: Address, record: ConfidentialWorker) -> None:
    state.put(CONFIDENTIAL_WORKERS, worker, record if record.is_offered or record.parts else None)
