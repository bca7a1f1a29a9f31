"""Reads the chain through nodes: the interface for all readers, and one that trusts the nodes.

`sdk.checking` has the reader that checks proofs.
"""

from collections.abc import Sequence
from typing import Any, Protocol, TypeVar

from p2p_aios.codec import schema
from p2p_aios.errors import AiosError, Invalid
from p2p_aios.ledger.money.queries import AccountView, GetAccount, get_account
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.table import Table
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.proofs import Trusted
from p2p_aios.types.block import Header
from p2p_aios.types.proof import StateProof
from p2p_aios.types.views import BlockSummaries, BlockSummary, BlockView, TransactionStatus
from p2p_aios.units import Address, Hash, Height

P = TypeVar("P")
V = TypeVar("V")


class ChainReader(Protocol):
    """What a client reads from the chain. `height` selects the state after that block, None the
    latest."""

    @property
    def trusted(self) -> Trusted | None:
        """The newest proven committee. None if the client checks nothing."""

    async def read(self, query: Query[P, V], asked: P, height: Height | None) -> V:
        """Answer a query. Raises the Invalid of the query if nothing is found."""

    async def prove(self, query: Query[P, V], asked: P, height: Height | None) -> tuple[V, Header]:
        """Same as `read`, but always proven, and the header of the block to which the answer
        belongs.

        Raises Invalid(`nothing_trusted`).
        """

    async def account(self, address: Address, height: Height | None) -> AccountView:
        """An account. `next_nonce` counts the transactions that wait at the node."""

    async def record[Record](
        self,
        table: Table[Record],
        key: bytes,
        height: Height | None,
        proof: StateProof | None = None,
    ) -> Record | None:
        """A record of the state, always proven. Raises Invalid(`nothing_trusted`).

        proof: if somebody has sent one already, no node is asked.
        """

    async def block(
        self, at: Height | Hash | None, has_transactions: bool, has_outcome: bool
    ) -> BlockView: ...

    async def blocks(self, first: Height, count: int) -> tuple[BlockSummary, ...]: ...

    async def transaction(self, method: str, id: Hash, **params: Any) -> TransactionStatus:
        """State and receipt of a transaction. `method` is `tx.get` or `tx.wait`."""


class PlainReader:
    """Trusts the answers of the nodes."""

    trusted = None

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def read(self, query: Query[P, V], asked: P, height: Height | None) -> V:
        answer: V = await self._calls.request(query.name, query.view, **_params(asked, height))
        return answer

    async def read_each(self, query: Query[P, V], questions: Sequence[P]) -> list[V | AiosError]:
        """Answer a query several times in one request. Returns the answer or the error of each."""
        calls = [(query.name, _params(asked, None)) for asked in questions]
        return [
            answer if isinstance(answer, AiosError) else self._calls.read(query.view, answer)
            for answer in await self._calls.nodes.batch(calls)
        ]

    async def prove(self, _: Query[P, V], __: P, ___: Height | None) -> tuple[V, Header]:
        raise _nothing_trusted()

    async def account(self, address: Address, height: Height | None) -> AccountView:
        return await self.read(get_account, GetAccount(address), height)

    async def record[Record](
        self, _: Table[Record], __: bytes, ___: Height | None, ____: StateProof | None = None
    ) -> Record | None:
        raise _nothing_trusted()

    async def block(
        self, at: Height | Hash | None, has_transactions: bool, has_outcome: bool
    ) -> BlockView:
        where = {"hash": at.hex()} if isinstance(at, bytes) else {"height": at}
        extent = {"transactions": has_transactions, "outcome": has_outcome}
        return await self._calls.ask(BlockView, "block.get", **where, **extent)

    async def blocks(self, first: Height, count: int) -> tuple[BlockSummary, ...]:
        page = {"first": first, "count": count}
        found: tuple[BlockSummary, ...] = await self._calls.request(
            "block.range", BlockSummaries, **page
        )
        return found

    async def transaction(self, method: str, id: Hash, **params: Any) -> TransactionStatus:
        return await self._calls.ask(TransactionStatus, method, id=id.hex(), **params)


def _params(asked: object, height: Height | None) -> dict[str, Any]:
    return {**schema.to_json(asked), "height": height}


def _nothing_trusted() -> Invalid:
    return Invalid("nothing_trusted", "open the client with checked=genesis or a committee")
