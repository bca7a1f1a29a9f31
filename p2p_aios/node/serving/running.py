"""Answers the questions of the RPC in the node (`p2p_aios.rpc.chain.running.RunningNode`)."""

import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import trio

import p2p_aios
from p2p_aios.errors import AiosError
from p2p_aios.network.identity import format_peer
from p2p_aios.node.voting.watch import seat_state
from p2p_aios.rpc.chain.running import RoundsNode, Submission, TransitNode, Undecided
from p2p_aios.types.retention import Retention
from p2p_aios.types.views import GatewayState, NodeStatus, PeerView, SeatState
from p2p_aios.units import Address, Cid, Hash, Millis, View

if TYPE_CHECKING:  # A chain without peers does not load libp2p.
    from p2p_aios.node.metrics import Metrics
    from p2p_aios.node.parts import Parts


class LocalNode:
    """Reads answers from the parts of the node. Gives them the clients' transactions and blobs."""

    def __init__(self, parts: "Parts", metrics: "Metrics") -> None:
        self._parts = parts
        self._metrics = metrics
        self._started_s = trio.current_time()

    @property
    def uploads(self) -> Path:
        return self._parts.blobs.store.uploads

    @property
    def transit(self) -> TransitNode:
        return self._parts.transit

    @property
    def rounds(self) -> RoundsNode | None:
        return self._parts.rounds

    async def status(self) -> NodeStatus:
        chain, voting = self._parts.chain, self._parts.voting
        tip = chain.tip
        return NodeStatus(
            version=p2p_aios.__version__,
            network=chain.genesis.network,
            chain_id=chain.chain_id,
            validator=None if self._parts.key is None else self._parts.key.address,
            height=tip.height,
            block=tip.hash,
            timestamp_ms=tip.timestamp_ms,
            epoch=tip.epoch if voting is None else voting.core.epoch,
            view=View(0) if voting is None else View(voting.core.view),
            seat=SeatState.NONE if voting is None else seat_state(voting.core),
            clock_behind_ms=Millis(max(0, tip.timestamp_ms - time.time_ns() // 1_000_000)),
            is_syncing=self._parts.catchup.is_behind,
            peers=len(self._parts.network.peers.connected()),
            waiting=len(self._parts.transactions.mempool),
            gateway=self._gateway_state(),
            uptime_ms=Millis(int((trio.current_time() - self._started_s) * 1000)),
            work=() if self._parts.work is None else self._parts.work.figures(),
            problems=self._parts.problems.current(),
        )

    async def peers(self) -> tuple[PeerView, ...]:
        await self._parts.catchup.look_around()
        heights = self._parts.catchup.heights
        return tuple(
            PeerView(
                peer_id=format_peer(connection.peer),
                address=connection.remote,
                validator=self._parts.committee.address_of(connection.peer),
                is_inbound=connection.direction == "inbound",
                height=heights.get(connection.peer),
                round_trip_ms=None
                if connection.rtt_ms is None
                else Millis(round(connection.rtt_ms)),
            )
            for connection in self._parts.network.peers.connected()
        )

    async def metrics(self) -> bytes:
        return self._metrics.text()

    def next_nonce(self, account: Address, nonce: int) -> int:
        return self._parts.transactions.mempool.pending_nonce(account, nonce)

    async def find_undecided(self, id: Hash) -> Undecided | None:
        transactions = self._parts.transactions
        watched = transactions.outcomes.find(id)
        if watched is None:
            waiting = transactions.mempool.get(id)
            return None if waiting is None else Undecided(waiting.raw, False, None)
        is_void = watched.is_void(self._parts.chain.tip.height)
        return Undecided(watched.transaction.raw, is_void, watched.replaced_by)

    async def submit_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        return await self._parts.transactions.submit_all(submissions)

    async def has_blob(self, cid: Cid) -> bool:
        return self._parts.blobs.store.has(cid)

    async def adopt_blob(self, draft: Path, cid: Cid, is_own: bool = False) -> None:
        await self._parts.blobs.adopt(draft, cid, is_own)

    async def retention(self, cids: Sequence[Cid]) -> Retention:
        return await trio.to_thread.run_sync(self._parts.blobs.archivist.retention, cids)

    async def is_published(self, cid: Cid) -> bool:
        return await trio.to_thread.run_sync(self._parts.blobs.store.is_published, cid)

    async def keep_blobs(self, owner: Cid, cids: Sequence[Cid]) -> Sequence[Cid]:
        return await self._parts.blobs.keep_for(owner, cids)

    async def release_object(self, owner: Cid) -> bool:
        return await self._parts.blobs.release(owner)

    async def list_objects(self, after: Cid | None, limit: int) -> Sequence[Cid]:
        return await trio.to_thread.run_sync(self._parts.blobs.store.objects, after, limit)

    async def withdraw_blob(self, cid: Cid) -> None:
        await trio.to_thread.run_sync(self._parts.blobs.store.withdraw, cid)

    async def lend_blob(self, cid: Cid, fetched_bytes_max: int) -> Path | None:
        return await self._parts.blobs.lend(cid, fetched_bytes_max)

    def _gateway_state(self) -> GatewayState:
        if self._parts.gateway is None:
            return GatewayState.ABSENT
        status = self._parts.gateway.status()
        if status.is_up:
            return GatewayState.READY
        return GatewayState.STARTING if status.restarts == 0 else GatewayState.DOWN
