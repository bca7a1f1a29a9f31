"""The storage network (paper §5.3): who stores files for others, and is paid for it."""

from typing import Final

from p2p_aios.ledger import weights
from p2p_aios.ledger.chapter import Chapter, Rule, Situation, free_if, on_state
from p2p_aios.ledger.environment import Environment, epoch_of, is_epoch_start
from p2p_aios.ledger.membership.guards import only_members
from p2p_aios.ledger.registry.records import CHAIN
from p2p_aios.ledger.state import State
from p2p_aios.ledger.storage.challenges import challenge_providers, check_proofs, prove_storage
from p2p_aios.ledger.storage.deals import (
    check_storage_end,
    check_storage_extension,
    check_storage_order,
    cost_of,
    end_due_deals,
    end_storage,
    extend_storage,
    extension_cost,
    order_storage,
)
from p2p_aios.ledger.storage.grants import GRANT_RULES, GRANTS, get_grants, list_drawn
from p2p_aios.ledger.storage.placement import (
    check_confirmation,
    confirm_column,
    find_providers,
    hand_over,
)
from p2p_aios.ledger.storage.providers import (
    check_storage_offer,
    check_storage_withdrawal,
    offer_storage,
    withdraw_storage,
)
from p2p_aios.ledger.storage.queries import QUERIES
from p2p_aios.ledger.storage.reads import READ_CHECK, check_read_report, choose_reads, report_reads
from p2p_aios.ledger.storage.records import (
    CHALLENGED,
    DEAL_COUNTS,
    DEALS,
    FAILED_BEFORE,
    FILE_DEALS,
    FILES,
    HOLDINGS,
    OWNED_DEALS,
    PROVIDER_INDEX,
    PROVIDERS,
    QUEUES,
    RECENT_DEALS,
    STORAGE_ESCROW,
    WAITING,
    WEIGHT_SUMS,
    ProviderIndex,
    Purse,
)
from p2p_aios.params import Params
from p2p_aios.types.grants import FileGranted, GrantRevoked
from p2p_aios.types.possession import FRAGMENT_LEAVES
from p2p_aios.types.storage import (
    ChallengeMissed,
    ColumnAssigned,
    ColumnLost,
    ColumnStored,
    ConfirmColumn,
    DealEnded,
    DealExtended,
    DealOpened,
    EndStorage,
    ExtendStorage,
    OfferStorage,
    OrderStorage,
    ProveStorage,
    ProviderLeft,
    ReportReads,
    StorageOffered,
    StorageProven,
    StorageWithdrawn,
    WithdrawStorage,
)
from p2p_aios.units import Address, Amount

HOLD_BYTES: Final = 256
"""Bytes in the fee for the records of each column."""


def _fee_bytes(_: Params, order: OrderStorage) -> int:
    """For the records, and one for each fragment that a provider must fetch. An owner can end a
    deal at once and get all money back, but not this."""
    return len(order.columns) * (HOLD_BYTES + order.leaves // FRAGMENT_LEAVES)


def _first_records(state: State) -> None:
    state.put(STORAGE_ESCROW, b"", Purse(Amount(0)))
    state.put(PROVIDER_INDEX, b"", ProviderIndex((), (), ()))


def _begin_block(env: Environment) -> None:
    params, height = env.context.params, env.context.height
    if end_due_deals(env):
        challenge_providers(env, (height - 1) % params.epoch_blocks, params.epoch_blocks)
    if is_epoch_start(height, params):
        choose_reads(env)
    hand_over(env)
    find_providers(env)


def _bond_to_add(here: Situation, sender: Address, offer: OfferStorage) -> int:
    known = here.state.get(PROVIDERS, sender)
    return offer.bond if known is None else max(0, offer.bond - known.bond)


def _check_offer(here: Situation, sender: Address, offer: OfferStorage) -> None:
    check_storage_offer(here.state, here.params, sender, offer)


def _check_order(here: Situation, sender: Address, order: OrderStorage) -> None:
    epoch = epoch_of(here.state.require(CHAIN).height + 1, here.params)
    check_storage_order(here.state, here.params, epoch, sender, order)


def _check_withdrawal(here: Situation, sender: Address, _: WithdrawStorage) -> None:
    check_storage_withdrawal(here.state, sender)


def _check_extension(here: Situation, _: Address, action: ExtendStorage) -> None:
    check_storage_extension(here.state, here.params, action)


def _extension_cost(here: Situation, _: Address, action: ExtendStorage) -> int:
    deal = here.state.get(DEALS, action.deal)
    return 0 if deal is None else extension_cost(deal, action.epochs)


STORAGE: Final = Chapter(
    "storage",
    version=1,
    rules=(
        Rule(
            OfferStorage,
            offer_storage,
            members=only_members("offer storage"),
            check=_check_offer,
            spends=_bond_to_add,
            weight=weights.always(weights.INDEX),
        ),
        Rule(
            WithdrawStorage,
            withdraw_storage,
            check=_check_withdrawal,
            weight=weights.always(weights.INDEX),
        ),
        Rule(
            OrderStorage,
            order_storage,
            check=_check_order,
            spends=lambda _, __, order: cost_of(order),
            stores=_fee_bytes,
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            ExtendStorage,
            extend_storage,
            check=_check_extension,
            spends=_extension_cost,
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            EndStorage,
            end_storage,
            check=on_state(check_storage_end),
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            ConfirmColumn,
            confirm_column,
            is_free=free_if(on_state(check_confirmation)),
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            ProveStorage,
            prove_storage,
            is_free=free_if(on_state(check_proofs)),
            weight=lambda action: weights.RECORD * len(action.proofs),
        ),
        Rule(ReportReads, report_reads, is_free=free_if(on_state(check_read_report))),
        *GRANT_RULES,
    ),
    events=(
        StorageOffered,
        StorageWithdrawn,
        ProviderLeft,
        DealOpened,
        DealExtended,
        DealEnded,
        ColumnAssigned,
        ColumnStored,
        ColumnLost,
        StorageProven,
        ChallengeMissed,
        FileGranted,
        GrantRevoked,
    ),
    tables=(
        STORAGE_ESCROW,
        PROVIDERS,
        PROVIDER_INDEX,
        FAILED_BEFORE,
        DEALS,
        FILES,
        DEAL_COUNTS,
        OWNED_DEALS,
        FILE_DEALS,
        RECENT_DEALS,
        HOLDINGS,
        WEIGHT_SUMS,
        QUEUES,
        WAITING,
        READ_CHECK,
        CHALLENGED,
        GRANTS,
    ),
    first_records=_first_records,
    begin_block=_begin_block,
    queries=(*QUERIES, get_grants, list_drawn),
)
