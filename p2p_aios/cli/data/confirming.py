"""Lets validators check a data card, and tells what they have found."""

from collections import Counter
from collections.abc import Sequence
from typing import Final

import trio

from p2p_aios.cli.shell.progress import open_progress
from p2p_aios.cli.storage.deals import act
from p2p_aios.cli.storage.keeping import require_deal
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.datasets.checks import (
    DRAWING_BLOCKS,
    CardChecker,
    list_checkers,
    price_of_check,
)
from p2p_aios.ledger.datasets.queries import GetDataset, get_dataset
from p2p_aios.ledger.storage.queries import DealView
from p2p_aios.provenance.commitment import content_digest
from p2p_aios.pump.packed import open_packed
from p2p_aios.sdk import Client
from p2p_aios.sdk.client import require_success
from p2p_aios.storage.objects.access import open_readable
from p2p_aios.storage.objects.keys import OwnerKeys, commitment_of, seal_for_readers, wrap
from p2p_aios.storage.objects.node_store import NodeStore
from p2p_aios.types.cardchecks import CardFinding, OrderCheck
from p2p_aios.types.datasets import DatasetId
from p2p_aios.types.grants import Grant, GrantFile
from p2p_aios.units import Amount, Cid

POLL_S: Final = 1.0
CHECK_S_MAX: Final = 700.0
"""The chain gives them eleven minutes."""
Checkers = Sequence[CardChecker]


async def confirm_card(
    store: NodeStore, id: DatasetId, cid: Cid, owner: KeyPair, surcharge: Amount | None = None
) -> Checkers:
    """Order a check, let the drawn validators read the data, and wait for them.

    cid: the dataset's folder on the storage network.

    surcharge: None is the lowest one.

    Raises Invalid(`content_mismatch`), Unavailable(`check_pending`), and as `require_deal`
    and `act`.
    """
    client = store.client
    deal = await require_deal(client, owner.address, cid)
    stored = await open_readable(store, cid, owner)
    dataset, _ = await open_packed(stored)
    content = content_digest(dataset)
    salt = OwnerKeys(owner).salt(content)
    if commitment_of(salt, content) != (await client.read(get_dataset, GetDataset(id))).content:
        raise Invalid("content_mismatch", "the object does not hold the registered data")
    sealed = seal_for_readers(stored.key, id, salt)
    price = surcharge or price_of_check(deal.leaves, deal.needed)
    ordered = await client.send_and_wait(owner, OrderCheck(id, deal.id, sealed, price))
    require_success(ordered)
    with open_progress("Waiting for validators") as show, trio.move_on_after(CHECK_S_MAX):
        # The node must be able to prove the block that draws them.
        while (await client.block()).header.height <= (ordered.height or 0) + DRAWING_BLOCKS:
            await trio.sleep(POLL_S)
        await _grant(client, id, deal, stored.key, owner)
        while True:
            checkers = await client.read(list_checkers, GetDataset(id))
            answered = sum(each.finding is not None for each in checkers)
            if answered == len(checkers):
                return checkers
            show(answered / len(checkers))
            await trio.sleep(POLL_S)
    raise Unavailable("check_pending", "not all validators have answered: look at it later")


async def _grant(client: Client, id: DatasetId, deal: DealView, key: bytes, owner: KeyPair) -> None:
    """Let the drawn validators read the data."""
    checkers = await client.read(list_checkers, GetDataset(id))
    drawn = {each.validator for each in checkers if each.finding is None}
    readers = [each.public_key for each in await client.validators() if each.address in drawn]
    if readers:
        grants = tuple(Grant(reader, wrap(key, reader)) for reader in readers)
        await act(client, owner, GrantFile(deal.id, grants))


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
    return "\n".join(told)
