"""The socket between a node and its RPC process: what is asked, how often, and in which order."""

import subprocess
import sys
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import trio
import trio.testing

from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.frames import encode_frame
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import AiosError, Corrupt, Invalid, Trait, Unavailable
from p2p_aios.mempool.mempool import Mempool
from p2p_aios.node.serving import child_link
from p2p_aios.node.serving.child_link import ChildLink
from p2p_aios.node.serving.messages import SUBMISSIONS_MAX, Lent, Reply
from p2p_aios.node.serving.node_link import NodeLink
from p2p_aios.rpc.chain.running import PULLS_MAX, Submission, Undecided
from p2p_aios.storage.blob_files import path_of
from p2p_aios.units import Hash, Height
from tests.mempool.pool_world import account, transaction
from tests.rpc.world import STATUS
from tests.waiting import wait_until_idle


@dataclass
class CountingNode:
    """A running node that notes what it does."""

    uploads: Path
    mempool: Mempool = field(default_factory=Mempool)
    asked: Counter[str] = field(default_factory=Counter)
    turns: list[int] = field(default_factory=list)
    """Transactions taken in each."""

    async def status(self) -> Any:
        self.asked["status"] += 1
        return STATUS

    async def peers(self) -> Any:
        return ()

    async def metrics(self) -> bytes:
        self.asked["metrics"] += 1
        return b"a_metric 1\n"

    async def find_undecided(self, _: Hash) -> Undecided | None:
        self.asked["undecided"] += 1
        return None

    async def submit_all(self, submissions: Sequence[Submission]) -> list[Hash | AiosError]:
        self.turns.append(len(submissions))
        results: list[Hash | AiosError] = []
        for raw in (each.raw for each in submissions):
            await trio.lowlevel.checkpoint()
            if raw == b"poor":
                results.append(Invalid("funds_insufficient", "earn some", Trait.LATER, least=7))
                continue
            if raw == b"full":
                results.append(Unavailable("mempool_full", "later"))
                continue
            sender, nonce = divmod(len(self.mempool), 50)
            self.mempool.add(transaction(1 + sender, nonce), 0, Height(0))
            results.append(sha256(raw))
        return results

    async def adopt_blob(self, draft: Path, *_: object) -> None:
        self.asked[f"adopt {draft.relative_to(self.uploads)}"] += 1

    async def lend_blob(self, _: bytes, _fetched: int) -> Path | None:
        self.asked["lend"] += 1
        try:
            await trio.sleep_forever()
        finally:
            self.asked["lend"] -= 1


@dataclass
class Scene:
    node: CountingNode
    link: NodeLink
    served: ChildLink
    finals: list[int]
    ended: trio.Event


@asynccontextmanager
async def linked(folder: Path) -> AsyncIterator[Scene]:
    node_end, child_end = trio.testing.memory_stream_pair()
    node: Any = CountingNode(folder / "uploads")
    served = ChildLink(node_end, node, node.mempool)
    link = NodeLink(child_end, folder)
    scene = Scene(node, link, served, [], trio.Event())

    async def serve() -> None:
        await served.run()
        await node_end.aclose()

    async def ask() -> None:
        await link.run(scene.finals.append)
        scene.ended.set()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        nursery.start_soon(ask)
        yield scene
        nursery.cancel_scope.cancel()


async def submit(scene: Scene, raw: bytes) -> Hash:
    (result,) = await scene.link.submit_all([Submission(raw)])
    if isinstance(result, AiosError):
        raise result
    return result


async def test_a_flood_of_submissions_comes_in_turns_of_bounded_size(tmp_path: Path) -> None:
    """Never two turns at once, and others run between them and inside them."""
    flood = [b"%d" % number for number in range(1000)]
    async with linked(tmp_path) as scene:
        accepted: list[Hash] = []

        async def send(raw: bytes) -> None:
            accepted.append(await submit(scene, raw))

        async with trio.open_nursery() as nursery:
            for raw in flood:
                nursery.start_soon(send, raw)
                nursery.start_soon(send, raw)
        assert sorted(accepted) == sorted(map(sha256, flood + flood))
        assert max(scene.node.turns) <= SUBMISSIONS_MAX
        assert sum(scene.node.turns) == len(flood), "what two clients send alike is taken once"


async def test_a_batch_of_submissions_goes_together_and_keeps_its_order(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene:
        raws = [b"%d" % number for number in range(SUBMISSIONS_MAX + 10)]
        assert await scene.link.submit_all(list(map(Submission, raws))) == list(map(sha256, raws))
        assert scene.node.turns == [SUBMISSIONS_MAX, 10]


async def test_a_thousand_questions_become_a_few(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene, trio.open_nursery() as nursery:
        for _ in range(1000):
            nursery.start_soon(scene.link.status)
            nursery.start_soon(scene.link.metrics)
            nursery.start_soon(scene.link.find_undecided, Hash(bytes(32)))
    assert set(scene.node.asked) == {"status", "metrics", "undecided"}
    assert max(scene.node.asked.values()) <= 2


async def test_the_node_rests_after_what_takes_it_long(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    """Questions that only read get a tenth of its time, here of ten simulated seconds."""
    assert autojump_clock.autojump_threshold == 0
    async with linked(tmp_path) as scene:

        async def slow_status() -> Any:
            scene.node.asked["status"] += 1
            await trio.sleep(0.01)
            return STATUS

        scene.node.status = slow_status  # type: ignore[method-assign]
        with trio.move_on_after(10) as asking:
            while True:
                await scene.link.status()
        assert asking.cancelled_caught
    assert 95 <= scene.node.asked["status"] <= 107


async def test_refusals_arrive_as_they_were_raised(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene:
        with pytest.raises(Invalid) as poor:
            await submit(scene, b"poor")
        with pytest.raises(Unavailable, match="mempool_full"):
            await submit(scene, b"full")
        assert (poor.value.code, poor.value.details) == ("funds_insufficient", {"least": 7})


async def test_what_was_accepted_counts_in_the_next_nonce_at_once(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene:
        pool, sender = scene.node.mempool, account(1)
        for nonce in range(3):
            assert scene.link.next_nonce(sender, 0) == nonce
            await submit(scene, b"pay %d" % nonce)
        assert scene.link.next_nonce(sender, 0) == 3
        assert scene.link.next_nonce(sender, 5) == 5, "others saw more of it final"
        pool.forget_finalized({sender: 3}, Height(1))
        scene.served.tell_final(Height(1))
        await wait_until_idle()
        assert scene.finals == [1]
        assert scene.link.next_nonce(sender, 0) == 0, "nothing is remembered of what is gone"


async def test_a_new_child_hears_what_waits_already(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene:
        await submit(scene, b"pay")
        mempool = scene.node.mempool
    node_end, child_end = trio.testing.memory_stream_pair()
    node: Any = CountingNode(tmp_path, mempool)
    second, link = ChildLink(node_end, node, mempool), NodeLink(child_end, tmp_path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(second.run)
        nursery.start_soon(link.run, lambda _: None)
        await link.status()
        assert link.next_nonce(account(1), 0) == 1
        nursery.cancel_scope.cancel()


async def test_a_draft_is_taken_from_the_uploads_alone(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene:
        await scene.link.adopt_blob(Path("/etc/passwd"), cid_of(b""))
        assert scene.node.asked == {"adopt passwd": 1}


async def test_blobs_that_nobody_has_keep_nothing_else_waiting(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene, trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(scene.link.lend_blob, cid_of(b"absent"), 1)
        await wait_until_idle()
        assert scene.node.asked["lend"] == PULLS_MAX < child_link.BLOB_QUESTIONS_MAX
        await scene.link.status()
        await submit(scene, b"pay")
        scene.link._answers.clear()
        nursery.cancel_scope.cancel()


async def test_what_goes_wrong_in_one_answer_ends_neither_link_nor_node(tmp_path: Path) -> None:
    """A full disk, say, that a stranger's question ran into."""
    async with linked(tmp_path) as scene:

        async def fail() -> bytes:
            raise OSError("no space left on device")

        scene.node.metrics = fail  # type: ignore[method-assign]
        with pytest.raises(Unavailable, match="internal_error"):
            await scene.link.metrics()
        assert await scene.link.status()


async def test_a_disk_that_lies_ends_the_link(tmp_path: Path) -> None:
    node_end, child_end = trio.testing.memory_stream_pair()
    node: Any = CountingNode(tmp_path)

    async def lie(_: Sequence[Submission]) -> Any:
        raise Corrupt("store_damaged", "other bytes than were written")

    node.submit_all = lie
    link = NodeLink(child_end, tmp_path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(link.run, lambda _: None)
        nursery.start_soon(link.submit_all, [Submission(b"pay")])
        with pytest.raises(ExceptionGroup) as caught:
            await ChildLink(node_end, node, node.mempool).run()
        nursery.cancel_scope.cancel()
    assert caught.group_contains(Corrupt)


async def test_blobs_from_peers_keep_no_upload_waiting(tmp_path: Path) -> None:
    held = cid_of(b"held")
    path_of(tmp_path, held).parent.mkdir(parents=True)
    path_of(tmp_path, held).touch()
    async with linked(tmp_path) as scene, trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(scene.link.lend_blob, cid_of(b"absent"), 1)
        await wait_until_idle()
        with trio.fail_after(5):
            await scene.link.adopt_blob(Path("draft"), cid_of(b""))
        nursery.start_soon(scene.link.lend_blob, held, 1)
        await wait_until_idle()
        assert scene.node.asked == {"lend": PULLS_MAX + 1, "adopt draft": 1}
        scene.link._answers.clear()
        nursery.cancel_scope.cancel()


async def test_the_node_stops_looking_for_a_blob_when_its_client_leaves(tmp_path: Path) -> None:
    """Otherwise, clients that give up would soon use all places, and then no question is read."""
    async with linked(tmp_path) as scene:
        for _ in range(child_link.BLOB_QUESTIONS_MAX):
            async with trio.open_nursery() as nursery:
                for _ in range(PULLS_MAX):
                    nursery.start_soon(scene.link.lend_blob, cid_of(b"absent"), 1)
                await wait_until_idle()
                nursery.cancel_scope.cancel()
        with trio.fail_after(5):
            assert await scene.link.status() == STATUS
            while scene.node.asked["lend"]:
                await trio.sleep(0.01)
        assert not scene.served._scopes


async def test_a_file_for_a_client_that_has_left_is_removed(tmp_path: Path) -> None:
    async with linked(tmp_path) as scene:
        scene.link.uploads.mkdir()
        left = scene.link.uploads / "pulled-1"
        left.touch()
        scene.link._handle(Reply(99, Lent(str(left))), scene.finals.append)
        assert not left.exists()


async def test_a_child_that_hangs_is_given_up_in_tens_of_seconds(
    autojump_clock: trio.testing.MockClock,
) -> None:
    assert autojump_clock.autojump_threshold == 0
    node_end, child_end = trio.testing.memory_stream_pair()
    node: Any = CountingNode(Path())
    link = NodeLink(child_end, Path())
    running = trio.CancelScope()

    async def run_child() -> None:
        with running:
            await link.run(lambda _: None)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run_child)
        nursery.start_soon(ChildLink(node_end, node, node.mempool).run)
        await trio.sleep(1000)  # Nobody asks anything.
        assert len(nursery.child_tasks) == 2
        running.cancel()
    assert 20 < trio.current_time() - 1000 < 40


async def test_a_child_that_breaks_the_protocol_is_given_up(tmp_path: Path) -> None:
    node_end, child_end = trio.testing.memory_stream_pair()
    node: Any = CountingNode(tmp_path)
    await child_end.send_all(encode_frame(b"no question"))
    with pytest.raises(ExceptionGroup) as caught:
        await ChildLink(node_end, node, node.mempool).run()
    assert caught.group_contains(Invalid)


def test_the_program_brings_neither_network_nor_ray_along() -> None:
    """Its memory counts beside the node's."""
    check = (
        "import sys; import p2p_aios.node.serving.__main__;"
        " print(sorted({'libp2p', 'ray', 'numpy'} & set(sys.modules)))"
    )
    ended = subprocess.run([sys.executable, "-c", check], capture_output=True, text=True)
    assert ended.stdout == "[]\n", ended.stderr


async def test_a_node_that_dies_while_it_is_asked_ends_the_child_quietly(tmp_path):
    node_end, child_end = trio.socket.socketpair()
    with node_end, child_end:
        node_end.shutdown(trio.socket.SHUT_RD)  # So writing fails before reading ends.
        link = NodeLink(trio.SocketStream(child_end), tmp_path)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(link.run, print)
            with trio.move_on_after(0.05) as asking:
                await link.status()
            node_end.close()
    assert asking.cancelled_caught
