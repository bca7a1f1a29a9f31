"""Measure stored objects: encryption, erasure code, transfer through a node, and memory.

`encode` and `decode` are megabytes of content per second of processor time, on one core: reading,
hashing, encryption, erasure code and Merkle trees. Decoding works without three of the seven
fragments of each segment. `put` and `get` are megabytes per second through a node on the same
machine, which shares the processor. The peers are the same file as plain blobs of 1 MiB: neither
encrypted nor safe from losses.

`large_put_s` and `large_get_s` are the times of the commands `aios storage put` and `get` as a
whole, with a file of `--megabytes`. The memory is theirs, too. Most of it is the program itself, as
`ls` shows. The disk needs four times as much space as the file. The node has room for 4,000 MiB.
"""

import filecmp
import json
import os
import random
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterable, Sequence
from io import BytesIO
from itertools import chain
from pathlib import Path
from typing import Final

import trio

from p2p_aios.codec.cid import cid_of, fragment_cid
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import invariant
from p2p_aios.sdk import Client
from p2p_aios.sdk.storage.node_store import NodeStore
from p2p_aios.storage.blob_files import path_of
from p2p_aios.storage.objects.decoding import Fragments, ObjectDecoder, bytes_stored, read_label
from p2p_aios.storage.objects.encoding import (
    TESTNET_CODE,
    EncodedObject,
    FragmentBatch,
    ObjectEncoder,
)
from p2p_aios.storage.objects.erasure import ErasureCode, reserve_fragments
from p2p_aios.storage.objects.keys import OwnerKeys
from p2p_aios.storage.objects.transfer import fetch_map, open_object, put_object
from p2p_aios.system.children import child_environment, python_command
from testnet.folder.layout import Layout, Plan, variables
from testnet.lab.bench import Measured
from testnet.lab.bench.scratch import only_validators
from testnet.lab.bench.usage import peak_memory_mb
from testnet.network import open_local_network
from testnet.quantiles import median

SEGMENTS: Final = 16
"""Size of the file whose transfer is measured, in segments of 4 MiB."""
MEGABYTES: Final = 256
SMALL_BYTES: Final = 10 << 10
PIECE_BYTES: Final = 1 << 20
REPEATS: Final = 3
POLL_S: Final = 0.02
OWNER: Final = OwnerKeys(KeyPair.from_secret(b"\x01" * 32))
CODE: Final = ErasureCode(*TESTNET_CODE)
LOST: Final = CODE.count - CODE.needed


def measure(megabytes: int = MEGABYTES) -> Measured:
    """Returns (figures, peers). megabytes: size of the large file, in MiB."""
    figures = measure_coding()
    encoder = ObjectEncoder(OWNER, CODE)
    _fragments(chain(encoder.add(random.Random(1).randbytes(SMALL_BYTES)), encoder.finish("small")))
    small = encoder.describe()
    figures["bytes_for_10_kib"] = float(len(small.map_bytes) + bytes_stored(small.map))
    through, peers = trio.run(_measure_node, megabytes)
    return {name: round(value, 1) for name, value in (figures | through).items()}, peers


def measure_coding() -> dict[str, float]:
    """Processor time for segments in memory."""
    encoder = ObjectEncoder(OWNER, CODE)
    piece, encode_s, decode_s = random.Random(1).randbytes(encoder.segment_bytes), [], []
    for _ in range(SEGMENTS):
        begun_s = time.process_time()
        encoded = _fragments(encoder.add(piece))
        encode_s.append(time.process_time() - begun_s)
    last, ended = _fragments(encoder.finish()), encoder.describe()
    decoder = ObjectDecoder(ended.map, read_label(OWNER, ended.map.label).key, last)
    kept = {number: encoded[number] for number in range(LOST, CODE.count)}
    room = reserve_fragments(CODE.needed)
    for part in decoder.parts(0, ended.manifest.size):
        begun_s = time.process_time()
        text = decoder.decode(part.segment, kept, room)
        decode_s.append(time.process_time() - begun_s)
        invariant(bytes(text) == piece, "the segment is restored")
    size_mb = len(piece) / 1e6
    return {
        "encode_mb_per_s": size_mb / (median(encode_s) or 1),
        "decode_mb_per_s": size_mb / (median(decode_s) or 1),
    }


def _fragments(batches: Iterable[FragmentBatch]) -> Fragments:
    """Copies of the fragments of one segment."""
    return dict(enumerate(bytes(each) for batch in batches for each in batch.fragments))


async def _measure_node(megabytes: int) -> tuple[dict[str, float], dict[str, float]]:
    speeds: dict[str, list[float]] = defaultdict(list)
    async with open_local_network(only_validators(1)) as network:
        layout, plan, client = network.layout, network.plan, network.client
        blobs = layout.node(plan.nodes[0].name) / "data" / "blobs"
        for number in range(REPEATS):
            data = random.Random(number).randbytes(SEGMENTS * CODE.needed * PIECE_BYTES)
            await _transfer(client, data, blobs, speeds)
            await _transfer_plain(client, data, speeds)
        figures = await trio.to_thread.run_sync(_measure_large, layout, plan, megabytes)
    found = {name: median(samples) or 0.0 for name, samples in speeds.items()}
    peers = {name: round(value, 1) for name, value in found.items() if name.startswith("plain_")}
    return {name: found[name] for name in found if name not in peers} | figures, peers


async def _transfer(
    client: Client, data: bytes, blobs: Path, speeds: dict[str, list[float]]
) -> None:
    """Store an object, read it, and read it again without three fragments of each segment."""
    store = NodeStore(client)
    ended: list[EncodedObject] = []

    async def put() -> None:
        ended.append(await put_object(store, ObjectEncoder(OWNER, CODE), BytesIO(data), "x"))

    async def get() -> None:
        map_ = await fetch_map(store, ended[0].cid)
        stored = await open_object(store, map_, read_label(OWNER, map_.label).key)
        file = BytesIO()
        await stored.copy(file)
        invariant(file.getvalue() == data, "the object comes back")

    speeds["put_mb_per_s"].append(await _speed(data, put))
    speeds["get_mb_per_s"].append(await _speed(data, get))
    for row in ended[0].map.rows:
        for root in row[:LOST]:
            path_of(blobs, fragment_cid(root)).unlink()
    speeds["damaged_get_mb_per_s"].append(await _speed(data, get))


async def _transfer_plain(client: Client, data: bytes, speeds: dict[str, list[float]]) -> None:
    """The same with plain blobs, of which several are sent at the same time, too."""
    pieces = [data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES)]
    speeds["plain_put_mb_per_s"].append(await _speed(data, lambda: _all(client.put_blob, pieces)))
    speeds["plain_get_mb_per_s"].append(
        await _speed(data, lambda: _all(client.get_blob, [*map(cid_of, pieces)]))
    )


async def _all[T](act: Callable[[T], Awaitable[object]], values: Sequence[T]) -> None:
    places = trio.CapacityLimiter(CODE.needed)

    async def act_on(value: T) -> None:
        async with places:
            await act(value)

    async with trio.open_nursery() as nursery:
        for value in values:
            nursery.start_soon(act_on, value)


async def _speed(data: bytes, act: Callable[[], Awaitable[None]]) -> float:
    """Megabytes per second."""
    begun_s = time.perf_counter()
    await act()
    return len(data) / 1e6 / (time.perf_counter() - begun_s)


def _measure_large(layout: Layout, plan: Plan, megabytes: int) -> dict[str, float]:
    """Time and memory of the commands that store and fetch a large file."""
    with tempfile.TemporaryDirectory(prefix="aios-bench-") as folder:
        large, back = Path(folder) / "large.bin", Path(folder) / "back.bin"
        with large.open("wb") as file:
            for number in range(megabytes):
                file.write(random.Random(number).randbytes(PIECE_BYTES))
        environment = child_environment({**os.environ, **variables(layout, plan)})
        printed, put_mb, put_s = _run(environment, "storage", "put", large, "--json")
        cid = json.loads(printed)["object"]
        _, get_mb, get_s = _run(environment, "storage", "get", cid, "--out", back)
        _, list_mb, _ = _run(environment, "storage", "ls")
        invariant(filecmp.cmp(back, large, shallow=False), "the large file comes back")
    memory = {"put_memory_mb": put_mb, "get_memory_mb": get_mb, "ls_memory_mb": list_mb}
    return {"large_put_s": put_s, "large_get_s": get_s, **memory}


def _run(environment: dict[str, str], *arguments: object) -> tuple[bytes, float, float]:
    """Output of an `aios` command, its largest memory in MB, and its time in seconds."""
    command = python_command("p2p_aios.cli.main", *arguments)
    peak_mb, begun_s = 0.0, time.perf_counter()
    with tempfile.TemporaryFile() as output:
        child = subprocess.Popen(command, env=environment, stdout=output, stderr=subprocess.DEVNULL)
        while child.poll() is None:
            peak_mb = max(peak_mb, peak_memory_mb(child.pid))
            time.sleep(POLL_S)
        taken_s = time.perf_counter() - begun_s
        invariant(child.returncode == 0, "the command succeeds")
        output.seek(0)
        return output.read(), peak_mb, taken_s
