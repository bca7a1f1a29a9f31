"""The child's end of the socket to its node. Implements `rpc.chain.running.RunningNode`."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeVar

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.errors import AiosError, invariant, require
from p2p_aios.node.serving.messages import (
    BEAT_S,
    FRAME_BYTES_MAX,
    LOOKS_MAX,
    SUBMISSIONS_BYTES_MAX,
    SUBMISSIONS_MAX,
    Accepted,
    AdoptBlob,
    AskAddress,
    AskMetrics,
    AskPeers,
    AskPublished,
    AskRetention,
    AskStatus,
    CidList,
    FetchItem,
    Found,
    KeepBlobs,
    Kept,
    LendBlob,
    LendTransit,
    Lent,
    ListObjects,
    LookFor,
    MetricsText,
    NewHeight,
    NextNonces,
    NodeFrame,
    OwnAddress,
    PeerList,
    PutTransit,
    Question,
    QuestionFrame,
    Refusal,
    ReleaseObject,
    Reply,
    Submit,
    Submitted,
    WithdrawBlob,
    error_of,
)
from p2p_aios.node.serving.sharing import SharedQuestion
from p2p_aios.node.streams import FrameReader
from p2p_aios.rpc.chain.running import PULLS_MAX, RoundSettings, Submission, Undecided, WantedItem
from p2p_aios.storage.blob_files import path_of, transit_of, uploads_of
from p2p_aios.types.retention import Retention
from p2p_aios.types.transit import TransitSender, TransitUpload
from p2p_aios.types.views import NodeStatus, PeerView
from p2p_aios.units import Address, Cid, Hash, Height

KEPT_MAX: Final = 4
"""Largest number of questions at the same time about blobs on its disk."""

R = TypeVar("R")


class NodeLink:
    """Sends questions to the node, and remembers the nonces from its mempool."""

    def __init__(
        self, stream: trio.abc.Stream, blobs: Path, rounds: RoundSettings | None = None
    ) -> None:
        self._stream = stream
        self._root = blobs
        self._writing = trio.Lock()
        self._answers: dict[int, trio.MemorySendChannel[object]] = {}
        self._asked = 0
        self._nonces: dict[Address, int] = {}
        """For each account, the nonce after its transactions in the node's mempool."""
        self._looking = trio.Lock()
        """Only one question that only reads is sent at a time."""
        self._pulls = trio.Semaphore(PULLS_MAX)
        self._kept = trio.Semaphore(KEPT_MAX)
        self.transit = TransitLink(self._ask, transit_of(blobs), self._kept, self._pulls)
        self.rounds = None if rounds is None else RoundsLink(self._ask, rounds, self._pulls)
        self._status = SharedQuestion(self._ask_status)
        self._peers = SharedQuestion(self._ask_peers)
        self._metrics = SharedQuestion(self._ask_metrics)
        self._undecided = SharedQuestion(self._look_for, LOOKS_MAX)
        self._submissions = SharedQuestion(
            self._submit, SUBMISSIONS_MAX, lambda each: len(each.raw), SUBMISSIONS_BYTES_MAX
        )

    @property
    def uploads(self) -> Path:
        return uploads_of(self._root)

    async def status(self) -> NodeStatus:
        return await self._status.get(None)

    async def peers(self) -> tuple[PeerView, ...]:
        return await self._peers.get(None)

    async def metrics(self) -> bytes:
        return await self._metrics.get(None)

    def next_nonce(self, account: Address, nonce: int) -> int:
        return max(nonce, self._nonces.get(account, 0))

    async def find_undecided(self, id: Hash) -> Undecided | None:
        return await self._undecided.get(id)

    async def submit_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        return await self._submissions.get_all(submissions)

    async def has_blob(self, cid: Cid) -> bool:
        return await trio.to_thread.run_sync(path_of(self._root, cid).exists)

    async def adopt_blob(self, draft: Path, cid: Cid, is_own: bool = False) -> None:
        async with self._kept:
            with trio.CancelScope(shield=True):
                await self._ask(AdoptBlob(draft.name, cid, is_own), Kept)

    async def retention(self, cids: Sequence[Cid]) -> Retention:
        async with self._kept:
            return await self._ask(AskRetention(tuple(cids)), Retention)

    async def is_published(self, cid: Cid) -> bool:
        return bool(await self._ask_for_cids(AskPublished(cid)))

    async def keep_blobs(self, owner: Cid, cids: Sequence[Cid]) -> Sequence[Cid]:
        return await self._ask_for_cids(KeepBlobs(owner, tuple(cids)))

    async def release_object(self, owner: Cid) -> bool:
        return bool(await self._ask_for_cids(ReleaseObject(owner)))

    async def list_objects(self, after: Cid | None, limit: int) -> Sequence[Cid]:
        return await self._ask_for_cids(ListObjects(after, limit))

    async def _ask_for_cids(self, question: Question) -> Sequence[Cid]:
        async with self._kept:
            return (await self._ask(question, CidList)).cids

    async def withdraw_blob(self, cid: Cid) -> None:
        async with self._kept:
            await self._ask(WithdrawBlob(cid), Kept)

    async def lend_blob(self, cid: Cid, fetched_bytes_max: int) -> Path | None:
        async with self._kept if await self.has_blob(cid) else self._pulls:
            lent = await self._ask(LendBlob(cid, fetched_bytes_max), Lent)
        return None if lent.path is None else Path(lent.path)

    async def run(self, on_final: Callable[[Height], None]) -> None:
        """Run until the node ends. Calls `on_final` with the height of new final blocks."""
        async with trio.open_nursery() as nursery:
            for question in (
                self._status,
                self._peers,
                self._metrics,
                self._undecided,
                self._submissions,
            ):
                nursery.start_soon(question.run)
            nursery.start_soon(self._beat)
            await self._read(on_final)
            nursery.cancel_scope.cancel()

    async def _beat(self) -> None:
        while True:
            await self._send(QuestionFrame(0, None))
            await trio.sleep(BEAT_S)

    async def _read(self, on_final: Callable[[Height], None]) -> None:
        async for frame in FrameReader(self._stream, FRAME_BYTES_MAX):
            self._handle(schema.decode_as(NodeFrame, frame, FRAME_BYTES_MAX), on_final)

    def _handle(self, frame: object, on_final: Callable[[Height], None]) -> None:
        match frame:
            case Reply(id, result):
                channel = self._answers.pop(id, None)
                if channel is None:
                    self._discard(result)
                else:
                    channel.send_nowait(result)
            case NextNonces(accounts, nonces):
                for account, nonce in zip(accounts, nonces, strict=True):
                    self._nonces[account] = nonce
                    if nonce == 0:
                        del self._nonces[account]
            case NewHeight(height):
                on_final(height)

    async def _ask(self, question: Question, expected: type[R]) -> R:
        """Send a question and return the answer. Raises the node's Invalid or Unavailable."""
        self._asked += 1
        id = self._asked
        sending, answer = trio.open_memory_channel[object](1)
        self._answers[id] = sending
        try:
            await self._send(QuestionFrame(id, question))
            result = await answer.receive()
        except trio.Cancelled:
            self._answers.pop(id, None)
            with suppress(trio.WouldBlock):
                self._discard(answer.receive_nowait())
            # Otherwise, the node would go on working for nobody.
            await self._send(QuestionFrame(id, None))
            raise
        if isinstance(result, Refusal):
            raise error_of(result)
        invariant(isinstance(result, expected), "the answer has the type of the question")
        return result  # type: ignore[return-value]

    def _discard(self, result: object) -> None:
        """Remove a file that was written for a client who has left."""
        if isinstance(result, Lent) and result.path is not None:
            path = Path(result.path)
            if path.parent == self.uploads:
                path.unlink(missing_ok=True)

    async def _send(self, frame: QuestionFrame) -> None:
        """If the node has ended, the frame is lost, and `run` is about to return."""
        # Do not cancel this, because a partial frame would break the connection.
        with trio.CancelScope(shield=True):
            async with self._writing:
                with suppress(trio.BrokenResourceError, trio.ClosedResourceError):
                    await self._stream.send_all(encode_frame(schema.encode(frame)))

    async def _look(self, question: Question, expected: type[R]) -> R:
        async with self._looking:
            return await self._ask(question, expected)

    async def _ask_status(self, _: Sequence[None]) -> list[NodeStatus]:
        return [await self._look(AskStatus(), NodeStatus)]

    async def _ask_peers(self, _: Sequence[None]) -> list[tuple[PeerView, ...]]:
        # Not `_look`: the node asks its peers first, and no other question should wait for them.
        return [(await self._ask(AskPeers(), PeerList)).peers]

    async def _ask_metrics(self, _: Sequence[None]) -> list[bytes]:
        return [(await self._look(AskMetrics(), MetricsText)).text]

    async def _look_for(self, ids: Sequence[Hash]) -> Sequence[Undecided | None]:
        return (await self._look(LookFor(tuple(ids)), Found)).transactions

    async def _submit(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        submitted = await self._ask(Submit(tuple(submissions)), Submitted)
        return [
            result.id if isinstance(result, Accepted) else error_of(result)
            for result in submitted.results
        ]


class TransitLink:
    """Implements `rpc.chain.running.TransitNode`, within the link's limits for blob questions."""

    def __init__(
        self,
        ask: Callable[[Question, type[Any]], Awaitable[Any]],
        root: Path,
        kept: trio.Semaphore,
        pulls: trio.Semaphore,
    ) -> None:
        self._ask, self._root, self._kept, self._pulls = ask, root, kept, pulls

    async def node(self) -> str:
        async with self._kept:
            own: OwnAddress = await self._ask(AskAddress(), OwnAddress)
        return own.address

    async def has(self, cid: Cid) -> bool:
        return await trio.to_thread.run_sync(path_of(self._root, cid).exists)

    async def offer(self, upload: TransitUpload, sender: TransitSender) -> bool:
        async with self._kept:
            needed: CidList = await self._ask(PutTransit(upload, sender, None), CidList)
        return bool(needed.cids)

    async def adopt(self, draft: Path, upload: TransitUpload, sender: TransitSender) -> None:
        async with self._kept:
            with trio.CancelScope(shield=True):
                await self._ask(PutTransit(upload, sender, draft.name), CidList)

    async def lend(self, job: Hash, cid: Cid, account: Address | None) -> Path:
        async with self._kept if await self.has(cid) else self._pulls:
            lent: Lent = await self._ask(LendTransit(job, cid, account), Lent)
        return Path(require(lent.path, "the node raises an error for a missing blob"))


class RoundsLink:
    """Implements `rpc.chain.running.RoundsNode`, within the link's limit for pulls."""

    def __init__(
        self,
        ask: Callable[[Question, type[Any]], Awaitable[Any]],
        settings: RoundSettings,
        pulls: trio.Semaphore,
    ) -> None:
        self._ask, self.settings, self._pulls = ask, settings, pulls

    async def fetch(self, wanted: WantedItem, draft: Path) -> bool:
        async with self._pulls:
            found: CidList = await self._ask(FetchItem(wanted, draft.name), CidList)
        return bool(found.cids)
