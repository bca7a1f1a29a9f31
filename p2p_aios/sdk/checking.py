"""Reads the chain through nodes that the client does not trust, and checks all proofs.

If a node cannot prove its answer, the client asks the next one.
"""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Any, TypeVar

from p2p_aios.crypto.keys import address_of
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.money.queries import AccountView, GetAccount, get_account
from p2p_aios.ledger.query import Query
from p2p_aios.ledger.state import State, StateReader
from p2p_aios.ledger.table import Table
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.light import LightClient, checked_anywhere
from p2p_aios.sdk.origin import Origin
from p2p_aios.sdk.proofs import Trusted, check_block, check_blocks
from p2p_aios.sdk.reading import PlainReader
from p2p_aios.types.block import Header
from p2p_aios.types.proof import StateProof
from p2p_aios.types.transaction import transaction_id
from p2p_aios.types.views import BlockSummary, BlockView, TransactionState, TransactionStatus
from p2p_aios.units import Address, Hash, Height

T = TypeVar("T")
P = TypeVar("P")
V = TypeVar("V")


class CheckingReader:
    """A `ChainReader` that checks the answers of nodes with proofs."""

    def __init__(self, calls: Calls, trusted: Trusted, origin: Origin) -> None:
        self._plain = PlainReader(calls)
        self._light = LightClient(calls, trusted)
        self._origin = origin
        self._nodes = calls.nodes

    @property
    def trusted(self) -> Trusted:
        return self._light.trusted

    async def read(self, query: Query[P, V], asked: P, height: Height | None) -> V:
        return (await self.prove(query, asked, height))[0]

    async def prove(self, query: Query[P, V], asked: P, height: Height | None) -> tuple[V, Header]:
        """Run the function of the query here. Each record that it reads is proven."""
        _, genesis = await self._anywhere(self._origin.find)

        def project(reader: StateReader) -> V | None:
            return query.answer(reader, genesis.params, asked)

        found, header = await self._derive(project, height)
        if found is None and height is None:
            last = query.last_known(genesis.params, asked, header.height)
            if last is not None:
                found, header = await self._derive(project, last)
        try:
            return query.require(found, asked), header
        except Invalid as absent:
            raise Invalid(
                absent.code, f"it is proven that there is {absent.message}", *absent.traits
            ) from None

    async def account(self, address: Address, height: Height | None) -> AccountView:
        proven = await self.read(get_account, GetAccount(address), height)
        if height is not None:
            return proven
        # Transactions that wait at a node are not part of the state.
        told = await self._plain.account(address, None)
        return replace(proven, next_nonce=max(told.next_nonce, proven.nonce))

    async def record[Record](
        self,
        table: Table[Record],
        key: bytes,
        height: Height | None,
        proof: StateProof | None = None,
    ) -> Record | None:
        if proof is not None:
            await self._light.accept(table.prefix + key, proof)
            return None if proof.value is None else table.decode(proof.value)
        record, _ = await self._derive(lambda reader: State(reader).get(table, key), height)
        return record

    async def block(
        self, at: Height | Hash | None, has_transactions: bool, has_outcome: bool
    ) -> BlockView:
        async def prove() -> BlockView:
            seen = self._light.seen if at is None else None
            # The transactions are needed to prove their ids.
            view = await self._plain.block(at, True, has_outcome)
            if at not in (None, view.header.height, view.hash):
                raise Invalid("proof_off_topic", "the node sent another block", Trait.UNPROVEN)
            check_block(await self._light.header(view.header.height, seen=seen), view)
            return view

        view = await self._anywhere(prove)
        return view if has_transactions else replace(view, transactions=None)

    async def blocks(self, first: Height, count: int) -> tuple[BlockSummary, ...]:
        async def prove() -> tuple[BlockSummary, ...]:
            summaries = await self._plain.blocks(first, count)
            if summaries:
                last = Height(first + len(summaries) - 1)
                check_blocks(await self._light.header(last), summaries)
            return summaries

        return await self._anywhere(prove)

    async def transaction(self, method: str, id: Hash, **params: Any) -> TransactionStatus:
        async def prove() -> TransactionStatus:
            told = await self._plain.transaction(method, id, **params)
            match told.state:
                case TransactionState.PENDING:
                    return told
                case TransactionState.FINALIZED:
                    return await self._prove_final(id, told)
                case TransactionState.VOID:
                    await self._prove_void(id, told)
                    return told

        return await self._anywhere(prove)

    async def _prove_final(self, id: Hash, told: TransactionStatus) -> TransactionStatus:
        block = await self.block(told.height, has_transactions=True, has_outcome=True)
        if id not in block.transaction_ids or not block.transactions or not block.outcome:
            raise Invalid(
                "proof_off_topic",
                f"block {told.height} does not contain {id.hex()}",
                Trait.UNPROVEN,
            )
        index = block.transaction_ids.index(id)
        transaction, receipt = block.transactions[index], block.outcome.receipts[index]
        return TransactionStatus(id, told.state, transaction, block.header.height, receipt)

    async def _prove_void(self, id: Hash, told: TransactionStatus) -> None:
        """Check that another transaction has its nonce, or that it has expired and its nonce is
        free."""
        body = told.transaction.body
        if transaction_id(body) != id:
            raise Invalid(
                "proof_off_topic",
                f"the node sent another transaction than {id.hex()}",
                Trait.UNPROVEN,
            )
        if told.replaced_by not in (None, id):
            rival_id: Hash = told.replaced_by
            claimed = await self._plain.transaction("tx.get", rival_id)
            rival = (await self._prove_final(rival_id, claimed)).transaction.body
            if (rival.sender, rival.nonce) == (body.sender, body.nonce):
                return
        account = await self.read(get_account, GetAccount(address_of(body.sender)), None)
        if account.nonce > body.nonce or account.height < body.expires:
            raise Invalid("proof_off_topic", f"{id.hex()} may have been included", Trait.UNPROVEN)

    async def _derive(
        self, project: Callable[[StateReader], T], height: Height | None
    ) -> tuple[T, Header]:
        """Same as `LightClient.derive`, with the first node that can prove its answer."""
        return await self._anywhere(lambda: self._light.derive(project, height))

    async def _anywhere(self, read: Callable[[], Awaitable[T]]) -> T:
        return await checked_anywhere(read, self._nodes)
