"""What accounts have signed: the order of a task, study or job, and the keys of a masked round.

Validators can certify a false state, but they cannot sign for a submitter or a partner. So the
transactions are fetched without proofs: each is believed only for its own signature.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from p2p_aios.crypto.keys import address_of, format_address, is_signed
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.learning.private import check_private
from p2p_aios.ledger.learning.records import LearningTask
from p2p_aios.ledger.learning.seating import check_contributors
from p2p_aios.sdk.client import Client
from p2p_aios.types.action import Action
from p2p_aios.types.history import AccountHistory, HistoryEntry
from p2p_aios.types.learning import Round, SubmitTask, TaskId
from p2p_aios.types.masking import AdvertiseKeys, RoundKeys
from p2p_aios.types.protection import check_protection
from p2p_aios.types.transaction import Transaction, transaction_id
from p2p_aios.types.views import BlockView, TransactionStatus
from p2p_aios.units import Address, Hash, Height

ENTRIES_MAX: Final = 8
"""Of the history of each member."""
BLOCKS_AT_ONCE: Final = 16


@dataclass(frozen=True, slots=True)
class SignedOrder[Ordered: Action]:
    """A task, study or job as its submitter has signed it.

    What an owner is shown, what a rule decides on, and what is calculated must all follow from
    this. The state only says that there is work, and how far it has come.
    """

    id: Hash
    """The hash of its transaction. So all who sign something for this id mean the same order."""
    submitter: Address
    spec: Ordered

    def check_recorded(self, submitter: Address, spec: Action) -> None:
        """Compare it with what the state shows. Raises Invalid(`order_unsigned`)."""
        signed: Action = self.spec
        if isinstance(signed, SubmitTask):
            signed = replace(signed, purpose="")  # The state does not have it.
        if (submitter, spec) != (self.submitter, signed):
            raise unsigned_order()


async def fetch_order[Ordered: Action](
    client: Client, chain: Hash, id: Hash, kind: type[Ordered]
) -> SignedOrder[Ordered]:
    """Get the order that has this id. Raises Invalid(`order_unsigned`), and as the RPC `tx.get`."""
    signed = (await client.request("tx.get", TransactionStatus, id=id.hex())).transaction
    spec, submitter = signed.body.action, _signer_of(signed, chain)
    if transaction_id(signed.body) != id or submitter is None or not isinstance(spec, kind):
        raise unsigned_order()
    return SignedOrder(id, submitter, spec)


def unsigned_order() -> Invalid:
    return Invalid("order_unsigned", "the submitter has not signed what the state shows")


async def check_task_signed(client: Client, chain: Hash, id: TaskId, task: LearningTask) -> str:
    """Compare a task's record with its signed order, and return its purpose, which the state does
    not have. Raises as `fetch_order`."""
    order = await fetch_order(client, chain, id, SubmitTask)
    order.check_recorded(task.submitter, task.spec)
    return order.spec.purpose


def check_task_terms(spec: SubmitTask) -> None:
    """Repeat the ledger's checks on which privacy rests, because false validators can skip them.

    Raises as `check_protection`, `check_contributors` and `check_private`.
    """
    check_protection(spec.protection)
    check_contributors(spec)
    check_private(spec)


async def check_keys_signed(
    client: Client,
    chain: Hash,
    place: tuple[TaskId, Round],
    keys: Mapping[Address, RoundKeys],
    opened: Height,
) -> None:
    """opened: the first block of the round. Raises Invalid(`order_unsigned`), and as `Client`."""
    unsigned = dict(keys)

    def strike_off(transactions: Iterable[Transaction]) -> None:
        for signed in transactions:
            action = signed.body.action
            if isinstance(action, AdvertiseKeys) and (action.task, action.round) == place:
                signer = _signer_of(signed, chain)
                if signer is not None and unsigned.get(signer) == action.keys:
                    del unsigned[signer]

    # Histories are quick also on a busy chain, but a node need not keep them.
    with suppress(Invalid, Unavailable):
        strike_off(await _fetch_latest_keys(client, keys))
    last = (await client.request("block.get", BlockView)).header.height if unsigned else 0
    while unsigned and last >= opened:
        heights = range(max(opened, last - BLOCKS_AT_ONCE + 1), last + 1)
        asked = [(BlockView, "block.get", {"height": at, "transactions": True}) for at in heights]
        for block in await client.request_all(asked):
            strike_off(block.transactions or ())
        last -= BLOCKS_AT_ONCE
    if unsigned:
        name = format_address(min(unsigned))
        raise Invalid("order_unsigned", f"the node shows no signature of {name} for its keys")


async def _fetch_latest_keys(client: Client, members: Iterable[Address]) -> list[Transaction]:
    pages = [{"address": format_address(member), "limit": ENTRIES_MAX} for member in members]
    histories = await client.request_all([(AccountHistory, "account.history", p) for p in pages])
    ids = [next((e.transaction for e in h.entries if _is_own_keys(e)), None) for h in histories]
    asked = [(TransactionStatus, "tx.get", {"id": id.hex()}) for id in ids if id]
    return [status.transaction for status in await client.request_all(asked)]


def _is_own_keys(entry: HistoryEntry) -> bool:
    """The last keys of a round open its next step, and so are in the histories of all members."""
    return entry.what == AdvertiseKeys.__name__ and entry.other is None


def _signer_of(signed: Transaction, chain: Hash) -> Address | None:
    body = signed.body
    if body.chain_id == chain and is_signed(body.sender, transaction_id(body), signed.signature):
        return address_of(body.sender)
    return None
