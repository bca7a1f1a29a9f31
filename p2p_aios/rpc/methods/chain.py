"""`chain.*`, `block.*` and `account.*`. Other methods that read the state: `ledger.*.queries`."""

from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

from p2p_aios.codec.limits import Range
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.money.queries import AccountView, get_account
from p2p_aios.ledger.query import NoParameters
from p2p_aios.rpc.chain.projection import summarize, view_block
from p2p_aios.rpc.jsonrpc.registry import Service, answer_query, method
from p2p_aios.store.snapshot import history_pruned
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.history import AccountHistory, HistoryPlace
from p2p_aios.types.views import PAGE_MAX, BlockSummaries, BlockSummary, BlockView
from p2p_aios.units import Address, Hash, Height


@dataclass(frozen=True, slots=True)
class GetBlock:
    """Selects a block by height or by hash. Without both: the last finalized block."""

    height: Height | None = None
    hash: Hash | None = None
    transactions: bool = False
    """Whether to include the decoded transactions, not only their ids."""
    outcome: bool = False
    """Whether to include receipts and events."""


@dataclass(frozen=True, slots=True)
class GetBlockRange:
    first: Height
    count: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@method("chain.genesis", NoParameters, Genesis)
async def genesis(service: Service, _: NoParameters) -> Genesis:
    """Parameters and first state of the chain. Their hash is the chain id."""
    return await service.backend.genesis()


@method("block.get", GetBlock, BlockView)
async def get_block(service: Service, asked: GetBlock) -> BlockView:
    """A finalized block by height or hash."""
    height = await _height(service, asked)
    finalized = await service.backend.block_at(height)
    if finalized is None:
        raise Invalid("unknown_block", f"no finalized block at height {height}", Trait.EARLY)
    outcome = await service.backend.outcome_at(height) if asked.outcome else None
    return view_block(finalized, outcome, asked.transactions, service.rulebook.vocabulary)


@method("block.range", GetBlockRange, BlockSummaries)
async def get_blocks(service: Service, asked: GetBlockRange) -> tuple[BlockSummary, ...]:
    """Headers of consecutive finalized blocks. There are fewer at the end of the chain."""
    summaries: list[BlockSummary] = []
    for height in range(asked.first, asked.first + asked.count):
        finalized = await service.backend.block_at(Height(height))
        if finalized is None:
            break
        summaries.append(summarize(finalized.block))
    return tuple(summaries)


async def _count_waiting(service: Service, asked: Any) -> AccountView:
    view: AccountView = await _finalized_account.handle(service, asked)
    if asked.height is not None:
        return view
    return replace(view, next_nonce=service.backend.next_nonce(view.address, view.nonce))


_finalized_account: Final = answer_query(get_account)
account: Final = replace(_finalized_account, handle=_count_waiting)
"""`account.get`. Its `next_nonce` also counts the transactions in this node's mempool."""


async def _height(service: Service, asked: GetBlock) -> Height:
    if asked.height is not None and asked.hash is not None:
        raise Invalid("params_invalid", "name a block by height or by hash, not by both")
    if asked.height is not None:
        return asked.height
    if asked.hash is None:
        return await service.backend.height()
    height = await service.backend.height_of(asked.hash)
    if height is None:
        name = asked.hash.hex()
        if (first := await service.backend.first_height()) > 1:
            raise history_pruned(f"block {name}, if it exists,", first)
        raise Invalid("unknown_block", f"no finalized block has hash {name}", Trait.EARLY)
    return height


@dataclass(frozen=True, slots=True)
class ReadHistory:
    address: Address
    before: HistoryPlace | None = None
    """Place of the last entry of the previous page. None: begin with the newest entry."""
    limit: Annotated[int, Range(1, PAGE_MAX)] = PAGE_MAX


@method("account.history", ReadHistory, AccountHistory)
async def read_history(service: Service, asked: ReadHistory) -> AccountHistory:
    """Final transactions and payments that concern an account, newest first."""
    return await service.backend.history(asked.address, asked.before, asked.limit)


METHODS: Final = (genesis, get_block, get_blocks, account, read_history)
