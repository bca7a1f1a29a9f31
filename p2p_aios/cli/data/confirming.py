"""Lets validators check a data card, and tells what they have found."""

from collections import Counter
from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Trait, Unavailable
from p2p_aios.ledger.datasets.checks import (
    CHECKERS,
    CardCheck,
    CardChecker,
    CheckPhase,
    get_check,
    price_of_check,
)
from p2p_aios.ledger.datasets.queries import GetDataset, get_dataset
from p2p_aios.provenance.commitment import content_digest
from p2p_aios.pump.packed import open_packed
from p2p_aios.sdk import Client
from p2p_aios.sdk.client import require_success
from p2p_aios.sdk.storage.deals import require_deal
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.storage.objects.keys import OwnerKeys, commitment_of, encrypt_for_readers, wrap
from p2p_aios.system.terminal import join_lines
from p2p_aios.types.cardchecks import CardFinding, OrderCheck
from p2p_aios.types.datasets import DatasetId
from p2p_aios.types.grants import Grant, GrantFile
from p2p_aios.types.storage import DealId
from p2p_aios.units import Amount, Cid

POLL_S: Final = 1.0
CHECK_S_MAX: Final = 700.0
"""The chain gives them eleven minutes."""
Checkers = Sequence[CardChecker]


async def confirm_card(
    client: Client, id: DatasetId, cid: Cid, owner: KeyPair, surcharge: Amount | None = None
) -> Checkers:
    """Order a check, let the drawn validators read the data, and wait for them.

    If a check of this file is open, it is continued instead.

    cid: the dataset's folder on the storage network.

    surcharge: None is the lowest one.

    Raises Invalid(`content_mismatch`), Unavailable(`check_pending`), and as `require_deal`
    and `act`.
    """
    store = NodeStore(client)
    deal = await require_deal(client, owner.address, cid)
    stored = await open_readable(store, cid, owner)
    dataset, _ = await open_packed(stored)
    content = content_digest(dataset)
    salt = OwnerKeys(owner).salt(content)
    if commitment_of(salt, content) != (await client.read(get_dataset, GetDataset(id))).content:
        raise Invalid("content_mismatch", "the object does not hold the registered data")
    sealed = encrypt_for_readers(stored.key, id, salt)
    price = surcharge or price_of_check(deal.leaves, deal.needed)
    ordered_at = 0
    if not await _is_open(client, id, deal.id):
        ordered = await client.send_and_wait(owner, OrderCheck(id, deal.id, sealed, price))
        require_success(ordered)
        ordered_at = ordered.height or 0
    with trio.move_on_after(CHECK_S_MAX):
        # An older state could show the end of an earlier check.
        while (await client.block()).header.height < ordered_at:
            await trio.sleep(POLL_S)
        check = await _attend(client, id, stored.key, owner)
        if check.is_confirmed or (check.checkers and not check.silent):
            return check.checkers
    raise Unavailable("check_pending", "too few validators have answered: run this command again")


async def _is_open(client: Client, id: DatasetId, file: DealId) -> bool:
    try:
        check = await client.read(get_check, GetDataset(id))
    except Invalid as fault:
        if fault.has(Trait.ABSENT):
            return False
        raise
    return check.phase is not CheckPhase.OVER and check.file == file


async def _attend(client: Client, id: DatasetId, key: bytes, owner: KeyPair) -> CardCheck:
    """Grant the data when the validators are drawn, and wait until the check is over."""
    is_granted = False
    with open_progress("Waiting for validators") as show:
        while True:
            check = await client.read(get_check, GetDataset(id))
            if check.phase is CheckPhase.OVER:
                return check
            if check.phase is CheckPhase.SEALING:
                if not is_granted:
                    await _grant(client, check, key, owner)
                    is_granted = True
                show(sum(each.seal is not None for each in check.drawn) / CHECKERS)
            await trio.sleep(POLL_S)


async def _grant(client: Client, check: CardCheck, key: bytes, owner: KeyPair) -> None:
    """Let the drawn validators read the data."""
    drawn = {each.validator for each in check.drawn}
    readers = [each.public_key for each in await client.validators() if each.address in drawn]
    if readers:
        grants = tuple(Grant(reader, wrap(key, reader)) for reader in readers)
        await client.send_and_wait(owner, GrantFile(check.file, grants))


def tell_checkers(checkers: Checkers) -> str:
    """Who has confirmed a data card, in sentences."""
    found = Counter(each.finding for each in checkers)
    if not found:
        return "No validator has checked this data card: it is what the owner says."
    right = [each.validator for each in checkers if each.finding is CardFinding.RIGHT]
    told = [f"Confirmed by {len(right)} of {found.total()} drawn validators."]
    told += [f"  {format_address(validator)}" for validator in right]
    if wrong := found[CardFinding.WRONG_CARD]:
        told.append(f"{wrong} of them got another data card.")
    if other := found[CardFinding.OTHER_DATA]:
        told.append(f"For {other} of them, the file did not hold the registered data.")
    if silent := found[None]:
        told.append(f"{silent} of them have not answered.")
    return join_lines(*told)
