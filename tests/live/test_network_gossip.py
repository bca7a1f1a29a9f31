"""Gossip between hosts on loopback."""

import pytest
import trio

from p2p_aios.errors import Invalid
from p2p_aios.network.identity import parse_address
from p2p_aios.network.node import open_network
from p2p_aios.network.pubsub import MESSAGE_BYTES_MAX
from p2p_aios.network.topics import GossipMessage, Topic, ValidationResult
from p2p_aios.units import Hash


async def test_every_host_receives_every_message_once(loopback, accept_all):
    async with loopback.open_mesh(4) as nodes:
        queues = [await node.gossip.join(Topic.TRANSACTIONS, accept_all) for node in nodes]
        await loopback.until(
            lambda: all(len(n.gossip.neighbours(Topic.TRANSACTIONS)) == 3 for n in nodes)
        )
        expected = {b"%d:%d" % (i, k) + bytes(300) for i in range(4) for k in range(25)}

        async def publish(index: int) -> None:
            for k in range(25):
                data = b"%d:%d" % (index, k) + bytes(300)
                await nodes[index].gossip.publish(Topic.TRANSACTIONS, data)

        async def receive(index: int) -> None:
            messages = [await anext(queues[index]) for _ in range(75)]
            own = {data for data in expected if data.startswith(b"%d:" % index)}
            assert {message.data for message in messages} == expected - own
            assert all(nodes[int(message.data[:1])].peer == message.origin for message in messages)

        with trio.fail_after(20):
            async with trio.open_nursery() as nursery:
                for index in range(4):
                    nursery.start_soon(publish, index)
                    nursery.start_soon(receive, index)


async def test_large_messages_arrive_and_larger_ones_are_refused(loopback, accept_all):
    async with loopback.open_mesh(2) as nodes:
        queues = [await node.gossip.join(Topic.BLOCKS, accept_all) for node in nodes]
        await loopback.until(lambda: bool(nodes[0].gossip.neighbours(Topic.BLOCKS)))
        with trio.fail_after(10):
            for size in (64 * 1024, MESSAGE_BYTES_MAX):
                await nodes[0].gossip.publish(Topic.BLOCKS, bytes(size))
                assert len((await anext(queues[1])).data) == size
        with pytest.raises(Invalid) as refusal:
            await nodes[0].gossip.publish(Topic.BLOCKS, bytes(MESSAGE_BYTES_MAX + 1))
        assert refusal.value.code == "too_large"


async def test_replaying_old_messages_does_not_damage_new_ones(loopback, accept_all):
    """libp2p replays from another task, on the same stream: parts of large messages could mix."""
    async with loopback.open_mesh(2) as nodes:
        for node in nodes:
            await node.gossip.join(Topic.BLOCKS, accept_all)
        await loopback.until(lambda: bool(nodes[0].gossip.neighbours(Topic.BLOCKS)))
        pubsub = nodes[0].gossip._pubsub
        (peer_id,) = pubsub.peers
        with trio.fail_after(30):
            for fill in range(4):
                await nodes[0].gossip.publish(Topic.BLOCKS, bytes([fill]) * MESSAGE_BYTES_MAX)
                async with trio.open_nursery() as nursery:
                    topic = next(iter(pubsub.topic_ids))
                    nursery.start_soon(pubsub.router.send_recent_messages, peer_id, topic)
                    nursery.start_soon(pubsub.router.send_recent_messages, peer_id, topic)
        assert not nodes[1].host.is_banned(nodes[0].peer)
        assert nodes[1].host.is_connected(nodes[0].peer)


async def test_two_streams_that_open_at_once_leave_no_task_behind(loopback, monkeypatch):
    async with loopback.open_mesh(2) as nodes:
        pubsub = nodes[0].gossip._pubsub
        await loopback.until(lambda: bool(pubsub.peer_queues))
        (peer_id,) = pubsub.peers
        queues, send = [], pubsub.handle_sending_messages

        async def note_queue(peer_id, stream, queue) -> None:
            queues.append(queue)
            await send(peer_id, stream, queue)

        monkeypatch.setattr(pubsub, "handle_sending_messages", note_queue)
        pubsub._handle_dead_peer(peer_id)
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(pubsub._handle_new_peer, peer_id)
        await loopback.until(lambda: len(queues) >= 2)
        assert sum(not queue.closed for queue in queues) <= 1


async def test_only_accepted_messages_travel_on(loopback, accept_all):
    """Three hosts in a row: the middle one decides what the last one hears."""
    verdicts = {
        b"good": ValidationResult.ACCEPT,
        b"late": ValidationResult.IGNORE,
        b"bad": ValidationResult.REJECT,
    }

    async def judge(message: GossipMessage) -> ValidationResult:
        return verdicts[message.data]

    async with (
        open_network(loopback.config(0)) as middle,
        open_network(loopback.config(1, *middle.addresses)) as first,
        open_network(loopback.config(2, *middle.addresses)) as last,
    ):
        await middle.gossip.join(Topic.BLOCKS, judge)
        await first.gossip.join(Topic.BLOCKS, accept_all)
        heard = await last.gossip.join(Topic.BLOCKS, accept_all)
        await loopback.until(lambda: len(middle.gossip.neighbours(Topic.BLOCKS)) == 2)
        for data in (b"late", b"bad", b"good"):
            await first.gossip.publish(Topic.BLOCKS, data)
        with trio.fail_after(5):
            message = await anext(heard)
        assert (message.data, message.origin, message.peer) == (b"good", first.peer, middle.peer)
        for _ in range(4):
            await first.gossip.publish(Topic.BLOCKS, b"bad")
        await loopback.until(lambda: middle.host.is_banned(first.peer))


async def test_a_slow_consumer_loses_the_oldest_messages(loopback, accept_all, monkeypatch):
    monkeypatch.setattr("p2p_aios.network.gossip.QUEUE_MESSAGES_MAX", 10)
    async with loopback.open_mesh(2) as nodes:
        queues = [await node.gossip.join(Topic.BLOBS, accept_all) for node in nodes]
        await loopback.until(lambda: bool(nodes[0].gossip.neighbours(Topic.BLOBS)))
        for k in range(30):
            await nodes[0].gossip.publish(Topic.BLOBS, b"%02d" % k)
        await loopback.until(lambda: queues[1].dropped == 20)
        assert [(await anext(queues[1])).data for _ in range(10)] == [
            b"%02d" % k for k in range(20, 30)
        ]


async def test_a_restarted_node_is_heard_again(loopback, accept_all):
    """Stock numbers its messages from whole seconds: a fast publisher that restarts repeats
    numbers that the others have seen."""
    async with open_network(loopback.config(0)) as listener:
        heard = await listener.gossip.join(Topic.BLOCKS, accept_all)
        for life in range(2):
            async with open_network(loopback.config(1, *listener.addresses)) as speaker:
                await speaker.gossip.join(Topic.BLOCKS, accept_all)
                await loopback.until(lambda node=speaker: node.gossip.neighbours(Topic.BLOCKS))
                for k in range(20):
                    await speaker.gossip.publish(Topic.BLOCKS, b"%d %d" % (life, k))
                with trio.fail_after(5):
                    for k in range(20):
                        assert (await anext(heard)).data == b"%d %d" % (life, k)
            await loopback.until(lambda: not listener.peers.connected())


async def test_hosts_of_different_chains_share_no_topic(loopback, accept_all):
    other_chain = loopback.config(1, chain_id=Hash(b"\x0c" * 32))
    async with open_network(loopback.config(0)) as one, open_network(other_chain) as other:
        other.peers.add(one.addresses[0])
        for node in (one, other):
            await node.gossip.join(Topic.BLOCKS, accept_all)
        await loopback.until(lambda: one.host.is_foreign(other.peer))
        await trio.sleep(0.3)
        assert not one.gossip.neighbours(Topic.BLOCKS)
        assert not other.gossip.neighbours(Topic.BLOCKS)


@pytest.mark.parametrize("survivor", [0, 1])
async def test_losing_one_of_two_connections_loses_no_gossip(loopback, accept_all, survivor):
    async with open_network(loopback.config(0)) as one, open_network(loopback.config(1)) as two:
        queues = [await node.gossip.join(Topic.BLOCKS, accept_all) for node in (one, two)]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(one.host.dial, parse_address(two.addresses[0]))
            nursery.start_soon(two.host.dial, parse_address(one.addresses[0]))
        await loopback.until(lambda: len(one.host.connections()) == 2)
        await loopback.until(lambda: one.gossip.neighbours(Topic.BLOCKS) == {two.peer})
        await loopback.until(lambda: two.gossip.neighbours(Topic.BLOCKS) == {one.peer})
        await one.host._swarm.get_connections()[1 - survivor].muxed_conn.abort()
        await loopback.until(lambda: len(two.host.connections()) == 1)
        for sender, queue in ((one, queues[1]), (two, queues[0])):
            with trio.fail_after(5):
                while not queue._waiting:
                    await sender.gossip.publish(Topic.BLOCKS, b"still heard?")
                    await trio.sleep(0.1)


async def test_a_topic_that_is_joined_during_the_greeting_is_announced(loopback, accept_all):
    async with open_network(loopback.config(0)) as one, open_network(loopback.config(1)) as two:
        await two.gossip.join(Topic.BLOCKS, accept_all)
        host = one.gossip._pubsub.host
        new_stream = host.new_stream

        async def new_stream_that_joins(peer, protocols):
            stream = await new_stream(peer, protocols)
            write = stream.write

            async def join_and_write(data):
                stream.write = write
                await one.gossip.join(Topic.BLOCKS, accept_all)
                await write(data)

            if stream.get_protocol() in one.gossip._pubsub.protocols:
                stream.write = join_and_write
            return stream

        host.new_stream = new_stream_that_joins
        await one.host.dial(parse_address(two.addresses[0]))
        known = two.gossip._pubsub.peer_topics
        await loopback.until(lambda: any(known.values()))
        assert [peer.to_bytes() for peers in known.values() for peer in peers] == [one.peer]
