"""A yamux connection over a pair of sockets, with noise's framing but without its encryption."""

import struct
from contextlib import asynccontextmanager

import pytest
import trio
from libp2p.crypto.secp256k1 import create_new_key_pair
from libp2p.peer.id import ID
from libp2p.security.noise.io import NoisePacketReadWriter
from libp2p.security.secure_session import SecureSession
from libp2p.stream_muxer.exceptions import MuxedStreamError
from libp2p.stream_muxer.yamux import yamux
from trio.testing import wait_all_tasks_blocked

from p2p_aios.network.connection import READS_PER_TURN, SILENCE_S, YamuxConnection
from p2p_aios.network.overrides import ReadAheadStream, install_overrides


def frame(kind, flags=0, data=b""):
    return struct.pack(yamux.YAMUX_HEADER_FORMAT, 0, kind, flags, 1, len(data)) + data


@asynccontextmanager
async def connected():
    """Yields a stream, and the peer's end of its connection."""
    install_overrides()
    keys, peer = create_new_key_pair(), ID(b"\x00\x01a")
    one, other = trio.socket.socketpair()
    ours, theirs = (
        NoisePacketReadWriter(ReadAheadStream(trio.SocketStream(end))) for end in (one, other)
    )
    session = SecureSession(
        local_peer=peer,
        local_private_key=keys.private_key,
        remote_peer=peer,
        remote_permanent_pubkey=keys.public_key,
        is_initiator=True,
        conn=ours,
    )
    connection = YamuxConnection(session, peer, is_initiator=True)
    with one, other:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(connection.start)
            yield await connection.open_stream(), theirs
            nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_reset", [True, False])
async def test_a_waiting_reader_gets_the_last_words(is_reset, mock_clock):  # noqa: ARG001
    async def say_and_leave(peer):
        await wait_all_tasks_blocked()
        last = [frame(yamux.TYPE_DATA, data=b"bye")]
        if is_reset:
            last.append(frame(yamux.TYPE_WINDOW_UPDATE, yamux.FLAG_RST))
        await peer.read_write_closer.write(b"".join(map(peer.encode_msg, last)))
        await peer.close()

    for _ in range(20):  # Trio varies the order of tasks.
        async with connected() as (stream, peer), trio.open_nursery() as nursery:
            nursery.start_soon(say_and_leave, peer)
            assert await stream.read(9) == b"bye"


async def test_others_run_between_the_frames_of_one_message(mock_clock):  # noqa: ARG001
    async with connected() as (stream, peer):
        await peer.write_msg(frame(yamux.TYPE_DATA, data=b"x") * 1000)
        count = 0
        while count < 1000:
            piece = await stream.read(1000)
            assert len(piece) <= READS_PER_TURN
            count += len(piece)


@pytest.mark.parametrize(("writes", "pings"), [(True, 2), (False, 11)])
async def test_pings_are_rare_while_data_flows_both_ways(writes, pings, autojump_clock):
    async with connected() as (stream, peer):
        while autojump_clock.current_time() < 15.1:
            await peer.write_msg(frame(yamux.TYPE_DATA, data=b"x"))
            if writes:
                await stream.write(b"y")
            await trio.sleep(0.23)
        await stream.write(b"end")
        kinds = []
        while not (sent := await peer.read_msg()).endswith(b"end"):
            kinds.append(sent[1])
        assert kinds.count(yamux.TYPE_PING) == pings
        await stream.conn.event_closed.wait()
        assert autojump_clock.current_time() == 15 + SILENCE_S


async def test_nothing_stays_of_a_stream_that_ends_while_it_is_read(autojump_clock):  # noqa: ARG001
    async def read(stream):
        with pytest.raises(MuxedStreamError):
            await stream.read(1)

    async with connected() as (stream, peer):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read, stream)
            await wait_all_tasks_blocked()
            await peer.write_msg(frame(yamux.TYPE_DATA, yamux.FLAG_RST))
        for _ in range(int(yamux._STALE_STREAM_SWEEP_INTERVAL) + 1):
            await peer.write_msg(frame(yamux.TYPE_PING, yamux.FLAG_SYN))
            await trio.sleep(1)
        assert not stream.conn.event_shutting_down.is_set()
        assert not stream.conn.stream_events


async def test_nothing_stays_of_a_stream_whose_opening_is_cancelled(mock_clock):  # noqa: ARG001
    async with connected() as (stream, _):
        connection = stream.conn
        places = connection.stream_backlog_semaphore.value
        async with connection._write_lock, trio.open_nursery() as nursery:
            nursery.start_soon(connection.open_stream)
            await wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
        assert list(connection.streams.values()) == [stream]
        assert connection.stream_backlog_semaphore.value == places
