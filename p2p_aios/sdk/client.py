"""A client for Python programs that use a node.

    async with Client("http://127.0.0.1:8645") as client:
        status = await client.send_and_wait(key, Transfer(bob, parse_amount("12.5")))
        async with client.subscribe_blocks() as blocks:
            async for block in blocks:
                print(block.header.height)

You can name several nodes. If one fails, the client asks the next one. If you pass the genesis or a
committee that you trust as `checked`, the client checks every answer that can be proven. The
docstring of each method says what cannot be proven.

If a node refuses a call, the client raises the same error as the node: Invalid or Unavailable, with
the same code. If no node answers, it raises Unavailable(`node_unreachable`).

Methods with the parameter `height` read the state after that block, by default the latest state.
Lists come in pages: `after` is the last entry of the previous page.
"""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Any, TypeVar

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import AiosError, Trait, Unavailable
from p2p_aios.ledger.activation.queries import list_chapters
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.queries import (
    GetJob,
    Jobs,
    JobView,
    ListJobs,
    ListWorkers,
    WorkerView,
    get_job,
    list_jobs,
    list_workers,
)
from p2p_aios.ledger.learning.queries import (
    GetRound,
    GetTask,
    ListRounds,
    ListTasks,
    RoundView,
    TaskView,
    get_round,
    get_task,
    list_rounds,
    list_tasks,
)
from p2p_aios.ledger.money.queries import AccountView, SupplyView, get_supply
from p2p_aios.ledger.query import NoParameters, Query
from p2p_aios.ledger.registry.queries import (
    GetCommittee,
    ListValidators,
    ValidatorView,
    get_committee,
    list_validators,
)
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.table import Table
from p2p_aios.params import Params
from p2p_aios.sdk.answers import hex_of
from p2p_aios.sdk.blobs import BLOB_BYTES_MAX, Blobs
from p2p_aios.sdk.calls import Calls
from p2p_aios.sdk.checking import CheckingReader
from p2p_aios.sdk.credentials import ClientAccess, Signer
from p2p_aios.sdk.failover import TRIES, Nodes
from p2p_aios.sdk.following import Subscriptions
from p2p_aios.sdk.inputs import prepare_action
from p2p_aios.sdk.light import TypedCall
from p2p_aios.sdk.origin import Origin
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.sdk.reading import ChainReader, PlainReader
from p2p_aios.sdk.rounds import RoundCalls
from p2p_aios.sdk.sender import Sender
from p2p_aios.sdk.subscription import Notifications
from p2p_aios.sdk.transactions import Transactions, require_success
from p2p_aios.sdk.transit import TransitCalls
from p2p_aios.types.action import Action
from p2p_aios.types.block import Header
from p2p_aios.types.committee import Committee
from p2p_aios.types.genesis import Genesis
from p2p_aios.types.history import AccountHistory, HistoryPlace
from p2p_aios.types.proof import FinalityProof, StateProof
from p2p_aios.types.views import (
    LISTING_MAX,
    PAGE_MAX,
    BlockSummary,
    BlockView,
    EventNotice,
    NodeStatus,
    Peers,
    PeerView,
    ReceiptNotice,
    TransactionStatus,
)
from p2p_aios.units import Address, Amount, Cid, Epoch, Hash, Height

__all__ = ["Client", "require_success"]

P = TypeVar("P")
V = TypeVar("V")


class Client:
    """Typed access to the RPC of one or more nodes of the same chain."""

    def __init__(
        self,
        url: str | Sequence[str],
        token: str | None = None,
        *,
        checked: Genesis | Trusted | None = None,
        tries: int = TRIES,
        outboxes: Path | None = None,
        rulebook: Rulebook = RULEBOOK,
        signer: Signer | None = None,
        ca_file: Path | str | None = None,
    ) -> None:
        """The client sends the `token` to each node, and asks each one up to `tries` times.

        Without a token, it signs in with the key `signer` where a node demands one. For https, it
        trusts the system's authorities, and those in `ca_file` and in $AIOS_CA_FILE.

        Programs on one machine that send from the same account should use the same folder for
        `outboxes`. Then they take turns, and each knows what the others have sent, even if they use
        different nodes.

        Raises Invalid: `url_malformed`, `nodes_malformed`, `ca_file_unusable`; as `trust_genesis`.
        """
        urls = [url] if isinstance(url, str) else url
        trusted = trust_genesis(checked) if isinstance(checked, Genesis) else checked
        self._rulebook = rulebook
        access = ClientAccess(signer, None if trusted is None else trusted.chain_id, ca_file)
        self._nodes = Nodes([*map(parse_url, urls)], token, tries, access)
        self._calls = Calls(self._nodes, rulebook.vocabulary)
        self._origin = Origin(self._calls, checked)
        self.unproven = PlainReader(self._calls)
        """Reads without proofs, also if the client was opened with `checked`."""
        self._reader: ChainReader = (
            self.unproven if trusted is None else CheckingReader(self._calls, trusted, self._origin)
        )
        self._transactions = Transactions(
            self._calls, self._origin, self._reader, outboxes, rulebook
        )
        self._blobs = Blobs(self._calls)
        self.transit = TransitCalls(self._calls)
        self.round_store = RoundCalls(self._calls)
        self._subscriptions = Subscriptions(self._calls, token)

    async def __aenter__(self) -> "Client":
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        with trio.CancelScope(shield=True):
            await self._nodes.aclose()

    # The node.

    async def request(self, method: str, result: Any, **params: Any) -> Any:
        """Call any method. `params` are JSON values, `result` is the type of the answer."""
        return await self._calls.request(method, result, **params)

    async def request_all(self, questions: Sequence[TypedCall]) -> list[Any]:
        """Call several methods of one node in one batch: each is (result, method, params)."""
        return await self._calls.request_all(questions)

    async def discover(self) -> dict[str, Any]:
        """The node's interface as an OpenRPC document."""
        document = await self._nodes.call("rpc.discover", {})
        if not isinstance(document, dict):
            raise Unavailable(
                "answer_malformed",
                "an OpenRPC document is an object",
                Trait.ELSEWHERE,
                Trait.UNDECIDED,
            )
        return document

    async def status(self) -> NodeStatus:
        """Chain, height, consensus position, peers and compute gateway. Never proven."""
        return await self._calls.ask(NodeStatus, "node.status")

    async def peers(
        self, after: str | None = None, limit: int = LISTING_MAX
    ) -> tuple[PeerView, ...]:
        """Peers to which the node is connected, in order of peer id. Never proven."""
        peers: tuple[PeerView, ...] = await self.request(
            "node.peers", Peers, after=after, limit=limit
        )
        return peers

    # The chain.

    @property
    def trusted(self) -> Trusted | None:
        """The newest proven committee. Store it, and start with it next time."""
        return self._reader.trusted

    async def chain(self) -> tuple[Hash, Genesis]:
        """Chain id and genesis. The client asks for them only once.

        Raises Invalid(`genesis_wrong`) if they do not match.
        """
        return await self._origin.find()

    async def params(self) -> Params:
        """The current parameters: those of the genesis, with the changes that the chain adopted.

        Use them for bonds, prices and limits. Changes by chapters that this program does not know
        are missing.
        """
        _, genesis = await self.chain()
        chapters = await self.read(list_chapters, NoParameters())
        editions = (dated.edition for dated in chapters.active)
        return self._rulebook.current_params(genesis.params, editions)

    async def checkpoint(self) -> Trusted:
        """The current committee, as a starting point for checks.

        Use it only if you trust the node, or if this client checks its answers.
        """
        chain, genesis = await self.chain()
        if (await self.status()).height == 0:
            return trust_genesis(genesis)  # there is no block yet
        block = await self.block()
        committee = await self.committee(block.header.epoch)
        return Trusted(chain, genesis.params.epoch_blocks, committee, block.header.timestamp_ms)

    async def block(
        self,
        at: Height | Hash | None = None,
        *,
        has_transactions: bool = False,
        has_outcome: bool = False,
    ) -> BlockView:
        """A finalized block by height or hash, or the last one.

        Everything in it is proven, except the certificate.
        """
        return await self._reader.block(at, has_transactions, has_outcome)

    async def blocks(self, first: Height, count: int = PAGE_MAX) -> tuple[BlockSummary, ...]:
        """Consecutive finalized blocks, without bodies.

        Hashes and headers are proven; sizes, and whether there are more blocks, are not.
        """
        return await self._reader.blocks(first, count)

    async def prove_state(self, key: bytes, height: Height | None = None) -> StateProof:
        """A proof from the node, not checked yet. `sdk.proofs` has functions that check it."""
        return await self._calls.ask(StateProof, "state.proof", key=key.hex(), height=height)

    async def prove_block(self, height: Height | None = None) -> FinalityProof:
        """A proof from the node, not checked yet."""
        return await self._calls.ask(FinalityProof, "block.proof", height=height)

    # The state.

    async def read(self, query: Query[P, V], asked: P, height: Height | None = None) -> V:
        """The answer to any query of the ledger (`ledger.rulebook`), proven.

        Raises the Invalid of the query if nothing is found.
        """
        return await self._reader.read(self._rulebook.query(query), asked, height)

    async def prove(
        self, query: Query[P, V], asked: P, height: Height | None = None
    ) -> tuple[V, Header]:
        """Same as `read`, and the header of the final block to which the answer belongs.

        Raises Invalid(`nothing_trusted`) if the client was opened without `checked`.
        """
        return await self._reader.prove(self._rulebook.query(query), asked, height)

    async def record[Record](
        self,
        table: Table[Record],
        key: bytes = b"",
        height: Height | None = None,
        proof: StateProof | None = None,
    ) -> Record | None:
        """A proven record of the state. None if it is proven that there is none.

        The tables and their keys are in `ledger.*.records`. Raises Invalid(`nothing_trusted`) if
        the client was opened without `checked`, and Invalid with other codes if a proof is wrong.
        `proof` can come from anybody. Then no node is asked. Raises Unavailable(`answer_stale`) if
        it is older than what is known.
        """
        return await self._reader.record(table, key, height, proof)

    async def account(self, address: Address, height: Height | None = None) -> AccountView:
        """Balance and nonces. `next_nonce` is never proven: it counts what waits at the node."""
        return await self._reader.account(address, height)

    async def history(
        self, address: Address, before: HistoryPlace | None = None, limit: int = PAGE_MAX
    ) -> AccountHistory:
        """Final transactions and payments that concern an account, newest first. Never proven.

        `before` is the place of the last entry of the previous page. Raises
        Unavailable(`history_off`) if the node keeps no histories.
        """
        place = None if before is None else schema.to_json(before)
        return await self._calls.ask(
            AccountHistory,
            "account.history",
            address=format_address(address),
            before=place,
            limit=limit,
        )

    async def supply(self, height: Height | None = None) -> SupplyView:
        """How many coins there are in each pool."""
        return await self.read(get_supply, NoParameters(), height)

    async def validators(
        self, after: Address | None = None, limit: int = LISTING_MAX, height: Height | None = None
    ) -> tuple[ValidatorView, ...]:
        """Validators, in order of address."""
        return await self.read(list_validators, ListValidators(after, limit), height)

    async def committee(
        self, epoch: Epoch | None = None, height: Height | None = None
    ) -> Committee:
        """The committee of an epoch, by default of the current one, or of that of the block at
        `height`.

        Only archive nodes know very old committees. With others, this raises
        Unavailable(`height_pruned`).
        """
        return await self.read(get_committee, GetCommittee(epoch), height)

    async def workers(
        self, after: Address | None = None, limit: int = LISTING_MAX, height: Height | None = None
    ) -> tuple[WorkerView, ...]:
        """Registered contributors, in order of address."""
        return await self.read(list_workers, ListWorkers(after, limit), height)

    async def job(self, id: Hash, height: Height | None = None) -> JobView:
        """Raises Invalid(`unknown_job`)."""
        return await self.read(get_job, GetJob(id), height)

    async def jobs(
        self,
        after: Hash | None = None,
        limit: int = PAGE_MAX,
        height: Height | None = None,
        *,
        is_closed: bool = False,
    ) -> tuple[JobView, ...]:
        """Open jobs, in order of id. With `is_closed`: the latest settled and refunded jobs
        instead.

        `job` proves each closed job, but nothing proves that the list of closed jobs is complete.
        """
        if not is_closed:
            return await self.read(list_jobs, ListJobs(after, limit), height)
        page = {"after": hex_of(after), "limit": limit, "closed": True, "height": height}
        closed: tuple[JobView, ...] = await self.request("job.list", Jobs, **page)
        return closed

    async def task(self, id: Hash, height: Height | None = None) -> TaskView:
        """Raises Invalid(`unknown_task`)."""
        return await self.read(get_task, GetTask(id), height)

    async def tasks(
        self, after: Hash | None = None, limit: int = PAGE_MAX, height: Height | None = None
    ) -> tuple[TaskView, ...]:
        """Tasks that are running and the last finished ones, in order of id."""
        return await self.read(list_tasks, ListTasks(after, limit), height)

    async def round(self, task: Hash, round: int, height: Height | None = None) -> RoundView:
        """Raises Invalid(`unknown_round`)."""
        return await self.read(get_round, GetRound(task, round), height)

    async def rounds(
        self, task: Hash, first: int = 0, limit: int = PAGE_MAX, height: Height | None = None
    ) -> tuple[RoundView, ...]:
        """Rounds of a task, from `first` on. Raises Invalid(`unknown_task`)."""
        return await self.read(list_rounds, ListRounds(task, first, limit), height)

    # Transactions.

    async def submit(self, raw: bytes, replaces: Hash | None = None) -> Hash:
        """Submit an encoded transaction. Returns its id.

        Raises Invalid(`nonce_taken`) if another transaction of the account waits with the same
        nonce, unless `replaces` is the id of that one.
        """
        return await self._transactions.submit(raw, replaces)

    async def submit_all(self, raws: Sequence[bytes]) -> list[Hash | AiosError]:
        """Submit transactions in one batch. Returns the id or the error of each, in their order."""
        return await self._transactions.submit_all(raws)

    async def submit_job(self, raw: bytes) -> Hash:
        """Submit a transaction that contains SubmitJob. Returns the job's id."""
        return await self._transactions.submit(raw, method="job.submit")

    async def submit_task(self, raw: bytes) -> Hash:
        """Submit a transaction that contains SubmitTask. Returns the task's id."""
        return await self._transactions.submit(raw, method="learn.submit")

    async def transaction(self, id: Hash) -> TransactionStatus:
        """State and receipt of a transaction. The state PENDING is never proven."""
        return await self._transactions.transaction(id)

    async def wait(self, id: Hash, timeout_s: float = 30) -> TransactionStatus:
        """Wait until the transaction is final.

        Raises Invalid(`transaction_replaced`, `transaction_expired`) if it can never be included.
        It costs nothing then. Raises Unavailable(`transaction_pending`) after the time-out.
        """
        return await self._transactions.wait(id, timeout_s)

    async def send(self, key: KeyPair, action: Action, *, fee: Amount | None = None) -> Hash:
        """Sign and submit an action for the account of `key`. Returns the transaction's id.

        After this, the node has the transaction, but it is not in the chain yet. `wait` returns its
        result. For a task or job, the blobs are checked first (see `sdk.inputs`).
        """
        action = await prepare_action(self._blobs, self.params, action)
        return await self.sender(key).send(action, fee=fee)

    async def send_and_wait(
        self, key: KeyPair, action: Action, *, fee: Amount | None = None, timeout_s: float = 30
    ) -> TransactionStatus:
        """Send an action, and wait until it is final.

        Raises Invalid with the receipt's code if the action failed, and as `send` and `wait`. After
        `transaction_replaced` nothing was paid. Either the account was also used through another
        node, or somebody replaced the transaction on purpose.
        """
        status = await self.wait(await self.send(key, action, fee=fee), timeout_s)
        require_success(status)
        return status

    async def replace(
        self, key: KeyPair, id: Hash, action: Action, *, fee: Amount | None = None
    ) -> Hash:
        """Replace the waiting transaction `id` with another action. See `Sender.replace`."""
        return await self.sender(key).replace(id, action, fee=fee)

    def sender(self, key: KeyPair) -> Sender:
        """The sender for the account of `key`. It counts the nonces of this account."""
        return self._transactions.sender(key)

    # Blobs. Their CIDs prove their content.

    @property
    def blobs(self) -> Blobs:
        """More calls for blobs: for files, and for their sizes."""
        return self._blobs

    async def put_blob(self, data: bytes) -> Cid:
        """Store a blob of up to 64 MiB. Raises Invalid(`blob_mismatch`) for a wrong answer."""
        return await self._blobs.put(data)

    async def get_blob(self, cid: Cid, bytes_max: int = BLOB_BYTES_MAX) -> bytes:
        """The content of a blob, checked against its CID. Raises Invalid(`blob_mismatch`)."""
        return await self._blobs.get(cid, bytes_max)

    async def has_blob(self, cid: Cid) -> bool:
        """Whether the node itself has the blob."""
        return await self._blobs.has(cid)

    # Subscriptions: see `sdk.following`. Never proven.

    def subscribe_blocks(self) -> AbstractAsyncContextManager[Notifications[BlockSummary]]:
        """Each new finalized block."""
        return self._subscriptions.blocks()

    def subscribe_events(
        self, kinds: Sequence[str] = (), subject: str | None = None
    ) -> AbstractAsyncContextManager[Notifications[EventNotice]]:
        """Events of finalized blocks: all, or only of these `kinds`, or about this address or hex
        id."""
        return self._subscriptions.events(kinds, subject)

    def subscribe_receipts(
        self, subject: str | None = None
    ) -> AbstractAsyncContextManager[Notifications[ReceiptNotice]]:
        """Receipts: all, or only those about this address or hex id."""
        return self._subscriptions.receipts(subject)

    def subscribe_rounds(
        self, task: Hash | None = None
    ) -> AbstractAsyncContextManager[Notifications[RoundView]]:
        """A learning round each time it changes: of all tasks, or only of this one."""
        return self._subscriptions.rounds(task)
