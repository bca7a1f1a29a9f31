"""The node's end of the socket to its RPC process: sends news, and answers questions.

Clients must not be able to slow down consensus, even through a faulty child. So the node answers
one question of each kind at a time, and pauses after each. The longer an answer took, the longer
the pause is. Questions about blobs are an exception: several run at the same time. The question for
peers has a queue of its own, because the node asks them first.
"""

import logging
from collections import deque
from pathlib import Path
from typing import Final, NamedTuple, assert_never

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.frames import encode_frame
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, is_corrupt, require
from p2p_aios.mempool.mempool import Mempool
from p2p_aios.node.serving.messages import (
    BEAT_S,
    CHANGES_MAX,
    FRAME_BYTES_MAX,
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
    NodeAnswer,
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
    refusal_of,
)
from p2p_aios.node.streams import FrameReader
from p2p_aios.rpc.chain.running import PULLS_MAX, RunningNode
from p2p_aios.storage.rounds import drafts_of
from p2p_aios.units import Address, Hash, Height

SAVED_S_MAX: Final = 0.5
"""After a time without questions, pauses of this total length are skipped."""
BLOB_QUESTIONS_MAX: Final = PULLS_MAX + 4
"""Blob questions that are answered at the same time. Most of them wait for disk or peers."""
WRITE_S_MAX: Final = 20
"""If the child reads nothing for this time, it is started again."""
SILENT_BEATS_MAX: Final = 6
"""If the child says nothing for so many pauses of BEAT_S, it hangs, and is started again. A child
that is only busy says something in between."""
START_BEATS_MAX: Final = 24
"""The same, until it has said something. On a busy machine it needs long to load its code."""


class Share(NamedTuple):
    """The share of the node's time for one kind of question."""

    parts: int
    """An answer that took time t is followed by the next one after `parts` · t at the earliest. So
    this kind uses at most 1/`parts` of the time."""
    least_s: float
    """Minimum time from one answer to the next, because reading and writing also cost time."""


LOOKS_SHARE: Final = Share(10, 0.01)
"""For questions that only read."""
PEERS_SHARE: Final = Share(1, 0.1)
"""Nearly all of the time goes by while the node waits for its peers."""
SUBMISSIONS_SHARE: Final = Share(2, 0.002)
BLOBS_SHARE: Final = Share(1, 0.0)

log = logging.getLogger(__name__)

NumberedQuestion = tuple[int, Question]
"""A question with its id."""
QuestionQueue = trio.MemorySendChannel[NumberedQuestion]


class ChildLink:
    """Serves one child until it ends."""

    def __init__(self, stream: trio.abc.Stream, node: RunningNode, mempool: Mempool) -> None:
        self._stream = stream
        self._node = node
        self._mempool = mempool
        self._changed: dict[Address, None] = dict.fromkeys(mempool.accounts())
        """Accounts whose waiting transactions have changed since the last message to the child."""
        self._final: Height | None = None
        self._scopes: dict[int, trio.CancelScope] = {}
        """One for the answer to each question, by the id of the question."""
        self._answers: deque[Reply] = deque()
        self._news = trio.Event()
        self._silent_beats = SILENT_BEATS_MAX - START_BEATS_MAX
        """Pauses in which the child said nothing. It begins below zero: see START_BEATS_MAX."""
        mempool.on_change = self._note_change

    def tell_final(self, height: Height) -> None:
        """Blocks up to `height` are on disk."""
        self._final = height
        self._news.set()

    async def run(self) -> None:
        """Run until the child ends. Raises Invalid if it breaks the protocol, and Corrupt."""
        looks, peers, submissions = (
            trio.open_memory_channel[NumberedQuestion](1) for _ in range(3)
        )
        blobs = trio.open_memory_channel[NumberedQuestion](BLOB_QUESTIONS_MAX)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._write, nursery.cancel_scope)
                nursery.start_soon(self._watch, nursery.cancel_scope)
                nursery.start_soon(self._answer_all, looks[1], LOOKS_SHARE)
                nursery.start_soon(self._answer_all, peers[1], PEERS_SHARE)
                nursery.start_soon(self._answer_all, submissions[1], SUBMISSIONS_SHARE)
                for _ in range(BLOB_QUESTIONS_MAX):
                    nursery.start_soon(self._answer_all, blobs[1], BLOBS_SHARE)
                await self._read(looks[0], peers[0], submissions[0], blobs[0])
                nursery.cancel_scope.cancel()
        finally:
            self._mempool.on_change = lambda _: None

    def _note_change(self, account: Address) -> None:
        # Sent with the next answer or block. Changes by gossip are not urgent.
        self._changed[account] = None

    async def _read(
        self,
        looks: QuestionQueue,
        peers: QuestionQueue,
        submissions: QuestionQueue,
        blobs: QuestionQueue,
    ) -> None:
        """Put questions into the queues until the child ends. Stops reading while one is full."""
        async for frame in FrameReader(self._stream, FRAME_BYTES_MAX):
            said = schema.decode(QuestionFrame, frame, FRAME_BYTES_MAX)
            self._silent_beats = 0
            if said.question is None:
                if said.id in self._scopes:
                    self._scopes[said.id].cancel()
                continue
            self._scopes[said.id] = trio.CancelScope()
            asked = (said.id, said.question)
            match said.question:
                case Submit():
                    await submissions.send(asked)
                case (
                    AdoptBlob()
                    | WithdrawBlob()
                    | LendBlob()
                    | KeepBlobs()
                    | ReleaseObject()
                    | ListObjects()
                    | AskPublished()
                    | AskRetention()
                    | AskAddress()
                    | PutTransit()
                    | LendTransit()
                    | FetchItem()
                ):
                    await blobs.send(asked)
                case AskPeers():
                    await peers.send(asked)
                case _:
                    await looks.send(asked)

    async def _answer_all(
        self, queue: trio.MemoryReceiveChannel[NumberedQuestion], share: Share
    ) -> None:
        """Answer questions one after the other, with pauses according to `share`."""
        due_s = 0.0
        async for id, question in queue:
            begun_s = trio.current_time()
            with self._scopes[id]:
                self._answers.append(Reply(id, await self._answer(question)))
                self._news.set()
            del self._scopes[id]
            took_s = trio.current_time() - begun_s
            due_s = max(due_s, begun_s) + max(share.least_s, share.parts * took_s)
            await trio.sleep_until(due_s - SAVED_S_MAX)

    async def _answer(self, question: Question) -> NodeAnswer:
        try:
            match question:
                case AskStatus():
                    return await self._node.status()
                case AskPeers():
                    return PeerList(await self._node.peers())
                case AskMetrics():
                    return MetricsText(await self._node.metrics())
                case LookFor(ids):
                    return Found(tuple([await self._node.find_undecided(id) for id in ids]))
                case Submit(submissions):
                    results = await self._node.submit_all(submissions)
                    return Submitted(tuple([_outcome_of(result) for result in results]))
                case AdoptBlob(name, cid, is_own):
                    await self._node.adopt_blob(self._node.uploads / Path(name).name, cid, is_own)
                    return Kept()
                case WithdrawBlob(cid):
                    await self._node.withdraw_blob(cid)
                    return Kept()
                case LendBlob(cid, fetched_bytes_max):
                    path = await self._node.lend_blob(cid, fetched_bytes_max)
                    return Lent(None if path is None else str(path))
                case KeepBlobs(owner, cids):
                    return CidList(tuple(await self._node.keep_blobs(owner, cids)))
                case ReleaseObject(owner):
                    return CidList((owner,) if await self._node.release_object(owner) else ())
                case ListObjects(after, limit):
                    return CidList(tuple(await self._node.list_objects(after, limit)))
                case AskPublished(cid):
                    return CidList((cid,) if await self._node.is_published(cid) else ())
                case AskRetention(cids):
                    return await self._node.retention(cids)
                case AskAddress() | PutTransit() | LendTransit():
                    return await self._answer_transit(question)
                case FetchItem(wanted, name):
                    rounds = require(self._node.rounds, "the child was told of a round store")
                    draft = drafts_of(Path(rounds.settings.folder)) / Path(name).name
                    return CidList((wanted.cid,) if await rounds.fetch(wanted, draft) else ())
            assert_never(question)
        except (Invalid, Unavailable) as error:
            return refusal_of(error)
        except Exception as error:
            # Boundary: an error in the answer for a client must not stop the node.
            if is_corrupt(error):
                raise
            log.exception("no answer to %s", type(question).__name__)
            return refusal_of(
                Unavailable(
                    "internal_error",
                    "the node failed; its log says why",
                    Trait.ELSEWHERE,
                    Trait.UNDECIDED,
                )
            )

    async def _answer_transit(self, question: AskAddress | PutTransit | LendTransit) -> NodeAnswer:
        transit = self._node.transit
        match question:
            case AskAddress():
                return OwnAddress(await transit.node())
            case LendTransit(job, cid, account):
                return Lent(str(await transit.lend(job, cid, account)))
            case PutTransit(upload, sender, name):
                if name is None:
                    return CidList((upload.cid,) if await transit.offer(upload, sender) else ())
                await transit.adopt(self._node.uploads / Path(name).name, upload, sender)
                return CidList(())

    async def _watch(self, scope: trio.CancelScope) -> None:
        """Cancel `scope` if the child hangs.

        This counts pauses, not time: if the machine or the node stood still, so did the child.
        """
        while self._silent_beats < SILENT_BEATS_MAX:
            self._silent_beats += 1
            await trio.sleep(BEAT_S)
        log.warning("the RPC process hangs: it said nothing for %d s", SILENT_BEATS_MAX * BEAT_S)
        scope.cancel()

    async def _write(self, scope: trio.CancelScope) -> None:
        """Send all frames. Only this task writes. Cancels `scope` if the child does not read."""
        while True:
            await self._news.wait()
            self._news = trio.Event()
            while frames := self._take_frames():
                with trio.move_on_after(WRITE_S_MAX) as patience:
                    try:
                        await self._stream.send_all(b"".join(map(_encode, frames)))
                    except trio.BrokenResourceError, trio.ClosedResourceError:
                        scope.cancel()
                if patience.cancelled_caught:
                    log.warning("the RPC process read nothing for %d s", WRITE_S_MAX)
                    scope.cancel()

    def _take_frames(self) -> list[object]:
        """The next frames. Changes of nonces come first, because answers may depend on them."""
        if self._changed:
            accounts = [
                self._changed.popitem()[0] for _ in range(min(CHANGES_MAX, len(self._changed)))
            ]
            nonces = map(self._mempool.promised_nonce, accounts)
            return [NextNonces(tuple(accounts), tuple(nonces))]
        frames: list[object] = []
        if self._final is not None:
            frames.append(NewHeight(self._final))
            self._final = None
        while self._answers:
            frames.append(self._answers.popleft())
        return frames


def _outcome_of(result: Hash | AiosError) -> Accepted | Refusal:
    return refusal_of(result) if isinstance(result, AiosError) else Accepted(result)


def _encode(frame: object) -> bytes:
    return encode_frame(schema.encode_as(NodeFrame, frame))
