"""Orders the check of a data card, lets the drawn validators read the data, and waits for them."""

from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.crypto.keys import KeyPair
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
from p2p_aios.sdk.storage.deals import OnProgress, require_deal
from p2p_aios.sdk.storage.node_store import NodeStore, open_readable
from p2p_aios.storage.objects.keys import OwnerKeys, commitment_of, encrypt_for_readers, wrap
from p2p_aios.types.cardchecks import OrderCheck
from p2p_aios.types.datasets import DatasetId
from p2p_aios.types.grants import Grant, GrantFile
from p2p_aios.types.storage import DealId
from p2p_aios.units import Amount, Cid

POLL_S: Final = 1.0
CHECK_S_MAX: Final = 700.0
"""The chain gives them eleven minutes."""


async def confirm_card(
    client: Client,
    id: DatasetId,
    cid: Cid,
    owner: KeyPair,
    surcharge: Amount | None,
    on_progress: OnProgress,
) -> Sequence[CardChecker]:
    """See `DatasetClient.confirm`."""
    deal = await require_deal(client, owner.address, cid)
    stored = await open_readable(NodeStore(client), cid, owner)
    dataset, _ = await open_packed(stored)
    content = content_digest(dataset)
    salt = OwnerKeys(owner).salt(content)
    if commitment_of(salt, content) != (await client.read(get_dataset, GetDataset(id))).content:
        raise Invalid("content_mismatch", "the object does not hold the registered data")
    encrypted = encrypt_for_readers(stored.key, id, salt)
    price = surcharge or price_of_check(deal.leaves, deal.needed)
    ordered_at = 0
    if not await _is_open(client, id, deal.id):
        ordered = await client.send_and_wait(owner, OrderCheck(id, deal.id, encrypted, price))
        ordered_at = ordered.height or 0
    with trio.move_on_after(CHECK_S_MAX):
        # An older state could show the end of an earlier check.
        while (await client.block()).header.height < ordered_at:
            await trio.sleep(POLL_S)
        check = await _attend(client, id, stored.key, owner, on_progress)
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


async def _attend(
    client: Client, id: DatasetId, key: bytes, owner: KeyPair, on_progress: OnProgress
) -> CardCheck:
    """Grant the data when the validators are drawn, and wait until the check is over."""
    is_granted, share = False, 0.0
    while (check := await client.read(get_check, GetDataset(id))).phase is not CheckPhase.OVER:
        if check.phase is CheckPhase.SEALING:
            if not is_granted:
                await _grant(client, check, key, owner)
                is_granted = True
            share = sum(checker.seal is not None for checker in check.drawn) / CHECKERS
        on_progress("Waiting for validators", share)
        await trio.sleep(POLL_S)
    return check


async def _grant(client: Client, check: CardCheck, key: bytes, owner: KeyPair) -> None:
    """Let the drawn validators read the data."""
    drawn = {each.validator for each in check.drawn}
    readers = [each.public_key for each in await client.validators() if each.address in drawn]
    if readers:
        grants = tuple(Grant(reader, wrap(key, reader)) for reader in readers)
        await client.send_and_wait(owner, GrantFile(check.file, grants))
