"""Stores objects fragment by fragment, and reads them again.

At any time, only one segment is in memory. An upload that was interrupted continues if it
is started again, because the same file becomes the same fragments. A download continues after the
last full segment in the file.
"""

import hashlib
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import BinaryIO, Final, Protocol, TypeVar

import trio

from p2p_aios.codec.cid import cid_of, format_cid, fragment_cid
from p2p_aios.crypto.leaves import Bytes
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable, first_error
from p2p_aios.storage.objects.decoding import Fragments, ObjectDecoder, all_cids, read_map
from p2p_aios.storage.objects.encoding import EncodedObject, FragmentBatch, ObjectEncoder
from p2p_aios.storage.objects.erasure import ErasureCode, divide, reserve_fragments
from p2p_aios.storage.objects.keys import commitment_of
from p2p_aios.storage.objects.records import PackedFile
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import FragmentMap
from p2p_aios.types.views import CID_PAGE_MAX
from p2p_aios.units import Cid

_PIECE_BYTES: Final = 1 << 18
"""Files are read in pieces of this size."""
SIZE_MAX: Final = 2**63 - 1
SPARE_S: Final = 0.5
"""Additional time for the other fragments after the first one."""

T = TypeVar("T")
FetchFragment = Callable[[T], Awaitable[Bytes | None]]
"""Returns a fragment. None if it is lost."""
TellProgress = Callable[[int], None]
"""Gets the number of bytes of the content that are done."""


class ReadableFile(Protocol):
    """What can be stored: a file, a pipe, or `packing.PackedFolder`."""

    def read(self, size: int, /) -> bytes: ...


class FragmentStore(Protocol):
    """Where fragments and their maps are. Many tasks call it at the same time."""

    async def keep(self, owner: Cid, cids: Sequence[Cid]) -> Sequence[Cid]:
        """Keep blobs until the object `owner` is released. Returns those that it does not have."""
        ...

    async def release(self, owner: Cid) -> bool:
        """Stop keeping the blobs of an object. Returns whether it was kept."""
        ...

    async def put(self, cid: Cid, data: Bytes) -> None: ...

    async def get(self, cid: Cid) -> Bytes | None:
        """The content, which matches the CID. None if it is absent or damaged."""
        ...

    async def get_into(self, cid: Cid, room: memoryview) -> memoryview | None:
        """As `get`, without new memory. Returns the part of `room` that has the content."""
        ...


async def put_object(
    store: FragmentStore,
    encoder: ObjectEncoder,
    file: ReadableFile,
    name: str,
    files: tuple[PackedFile, ...] = (),
    progress: TellProgress = lambda _: None,
    appendix: bytes = b"",
) -> EncodedObject:
    """Store the rest of an open file. Raises as `put_pieces`."""

    def read() -> Iterator[FragmentBatch]:
        while piece := file.read(_PIECE_BYTES):
            yield from encoder.add(piece)

    async with _open_upload(store, encoder, name, progress) as send:
        await send(read())
        await send(encoder.finish(name, files, appendix))
    return await _complete(store, encoder, name)


async def put_pieces(
    store: FragmentStore,
    encoder: ObjectEncoder,
    pieces: AsyncIterable[bytes],
    name: str,
    files: tuple[PackedFile, ...] = (),
    progress: TellProgress = lambda _: None,
    appendix: bytes = b"",
) -> EncodedObject:
    """Store content that arrives in pieces of any size.

    Until the object is complete, its fragments are kept for an object of their own, which has only
    a label. It stays if the upload is interrupted.

    Raises as `ObjectEncoder.finish`, the errors of the store, and Unavailable(`object_incomplete`).
    """
    async with _open_upload(store, encoder, name, progress) as send:
        async for piece in pieces:
            await send(encoder.add(piece))
        await send(encoder.finish(name, files, appendix))
    return await _complete(store, encoder, name)


@asynccontextmanager
async def _open_upload(
    store: FragmentStore, encoder: ObjectEncoder, name: str, progress: TellProgress
) -> AsyncIterator[Callable[[Iterator[FragmentBatch]], Awaitable[None]]]:
    """Gives a function that sends batches. While one is sent, a thread makes the next one."""
    begun = encoder.label(name)
    upload = cid_of(begun)
    await store.keep(upload, [upload])
    await store.put(upload, begun)
    # The channel holds nothing. So a batch is sent before the encoder uses its memory again.
    sending, encoded = trio.open_memory_channel[dict[Cid, memoryview]](0)

    async def send_all() -> None:
        async for fragments in encoded:
            await _send(store, fragments)
            progress(encoder.size)

    async def encode(batches: Iterator[FragmentBatch]) -> None:
        while batch := await trio.to_thread.run_sync(next, batches, None):
            missing = {*await store.keep(upload, batch.cids)}
            named = zip(batch.cids, batch.fragments, strict=True)
            await sending.send({cid: fragment for cid, fragment in named if cid in missing})

    async with ungrouped(), trio.open_nursery() as nursery, sending:
        nursery.start_soon(send_all)
        yield encode


async def _complete(store: FragmentStore, encoder: ObjectEncoder, name: str) -> EncodedObject:
    """Turn the upload into an object."""
    ended = await trio.to_thread.run_sync(encoder.describe)
    # The map comes last: whoever sees it can read the object.
    await store.put(ended.cid, ended.map_bytes)
    await keep_object(store, ended)
    await release_upload(store, encoder, name)
    return ended


async def release_upload(store: FragmentStore, encoder: ObjectEncoder, name: str) -> None:
    """Stop keeping the fragments of an upload, unless an object has them, too."""
    await store.release(cid_of(encoder.label(name)))


async def keep_object(store: FragmentStore, encoded: EncodedObject) -> None:
    """Keep all blobs of an object. Raises Unavailable(`object_incomplete`) if one is missing."""
    cids = [encoded.cid, *all_cids(encoded.map)]
    for start in range(0, len(cids), CID_PAGE_MAX):
        absent = await store.keep(encoded.cid, cids[start : start + CID_PAGE_MAX])
        if absent:
            raise Unavailable(
                "object_incomplete", f"the node has lost {len(absent)} fragments: store it again"
            )


async def _send(store: FragmentStore, fragments: dict[Cid, memoryview]) -> None:
    async with trio.open_nursery() as nursery:
        for cid, fragment in fragments.items():
            nursery.start_soon(store.put, cid, fragment)


class ContentReader:
    """Reads parts of an object, for one task. It keeps the latest segment for the next part."""

    def __init__(self, store: FragmentStore, decoder: ObjectDecoder) -> None:
        self._store = store
        self._decoder = decoder
        count = len(decoder.map.rows[0])
        room = reserve_fragments(count)
        self._places = divide(room, count)
        """Where each fragment arrives. The data fragments are then decrypted where they are."""
        self._data = room[: decoder.map.needed * FRAGMENT_BYTES]
        self._latest: tuple[int, memoryview] | None = None

    async def views(self, start: int, end: int) -> AsyncIterator[memoryview]:
        """These bytes of the content. Each view is valid until the next one. Raises as `gather`."""
        for part in self._decoder.parts(start, end):
            yield (await self._segment(part.segment))[part.start : part.end]

    async def _segment(self, number: int) -> memoryview:
        if self._latest is None or self._latest[0] != number:
            self._latest, decoder = None, self._decoder
            wanted = [*zip(decoder.cids(number), self._places, strict=False)]
            found = await gather(self._fetch, wanted, decoder.map.needed) if wanted else {}
            text = await trio.to_thread.run_sync(decoder.decode, number, found, self._data)
            self._latest = number, text
        return self._latest[1]

    async def _fetch(self, wanted: tuple[Cid, memoryview]) -> memoryview | None:
        return await self._store.get_into(*wanted)


class StoredObject:
    """An object that can be read."""

    def __init__(self, store: FragmentStore, decoder: ObjectDecoder, key: bytes) -> None:
        self._store = store
        self.key = key
        """Key of the object. Whoever has it can read everything."""
        self._decoder = decoder
        self.map = decoder.map
        self.manifest = decoder.manifest
        self.appendix = decoder.appendix
        """For `attributes.read_appendix`."""

    async def read(self, start: int, end: int) -> bytes:
        """These bytes of the content, or fewer at its end. Raises as `copy`."""
        return b"".join([piece async for piece in self.pieces(start, end)])

    async def pieces(self, start: int = 0, end: int = SIZE_MAX) -> AsyncIterator[bytes]:
        """These bytes of the content, segment by segment. Raises as `copy`."""
        async for view in self.open_reader().views(start, end):
            yield bytes(view)

    def open_reader(self) -> ContentReader:
        """For many parts that lie side by side."""
        return ContentReader(self._store, self._decoder)

    async def copy(self, file: BinaryIO, progress: TellProgress = lambda _: None) -> None:
        """Write the whole content to a file that is open for reading and writing.

        What the file has of it already is not fetched again. At the end, the whole content is
        checked.

        Raises Unavailable(`object_unavailable`) if too few fragments are left; Invalid(
        `object_mismatch`) if the file had another content before, and then it is empty.
        """
        size, step = self.manifest.size, self._decoder.segment_bytes
        done = min(file.seek(0, 2), size) // step * step
        file.truncate(done)
        file.seek(0)
        content = hashlib.sha256()
        while piece := await trio.to_thread.run_sync(file.read, _PIECE_BYTES):
            content.update(piece)
        async for view in self.open_reader().views(done, size):
            progress(done)
            content.update(view)
            done += await trio.to_thread.run_sync(file.write, view)
        progress(done)
        if commitment_of(self.manifest.salt, content.digest()) != self.manifest.commitment:
            file.truncate(0)
            raise Invalid(
                "object_mismatch", "the beginning of the file was not that of the object: try again"
            )


async def restore_object(store: FragmentStore, cid: Cid) -> int:
    """Keep a whole object in this store, and make its missing fragments from others.

    This needs no key. Returns the number of fragments that were missing. Raises as `fetch_map`
    and `gather`.
    """
    data = await _fetch_blob(store, cid)
    map_, restored = read_map(data), 0
    if await store.keep(cid, [cid]):
        await store.put(cid, data)
    code = ErasureCode(map_.needed, len(map_.rows[0]))
    for row in map_.rows:
        cids = [*map(fragment_cid, row)]
        if absent := {*await store.keep(cid, cids)}:
            found = await gather(store.get, cids, map_.needed)
            all_ = await trio.to_thread.run_sync(code.restore, found)
            for each, fragment in zip(cids, all_, strict=True):
                if each in absent:
                    await store.put(each, fragment)
        restored += len(absent)
    return restored


async def fetch_map(store: FragmentStore, cid: Cid) -> FragmentMap:
    """The map of an object. Raises Invalid(`map_malformed`), Unavailable(`object_unavailable`)."""
    return read_map(await _fetch_blob(store, cid))


async def _fetch_blob(store: FragmentStore, cid: Cid) -> bytes:
    if (data := await store.get(cid)) is None:
        raise _unavailable(f"nobody has {format_cid(cid)}")
    return bytes(data)


async def open_object(store: FragmentStore, map_: FragmentMap, key: bytes) -> StoredObject:
    """Read the manifest of an object.

    Raises Invalid: `map_malformed`, `object_locked`; Unavailable(`object_unavailable`).
    """
    last = await gather(store.get, [*map(fragment_cid, map_.rows[-1])], map_.needed)
    return StoredObject(store, ObjectDecoder(map_, key, last), key)


async def gather[T](fetch: FetchFragment[T], names: Sequence[T], needed: int) -> Fragments:
    """Fetch `needed` fragments of a segment, those that come first.

    Others are fetched instead of those that are lost or take much longer than the first one.

    Raises Unavailable(`object_unavailable`).
    """
    found: dict[int, Bytes] = {}
    left, running, first = iter(enumerate(names)), needed, trio.Event()

    async def fetch_one() -> None:
        nonlocal running
        for number, name in left:
            fragment = await fetch(name)
            if fragment is not None:
                found[number] = fragment
                first.set()
                break
        running -= 1
        if len(found) >= needed or not running:
            nursery.cancel_scope.cancel()

    async with ungrouped(), trio.open_nursery() as nursery:
        begun_s = trio.current_time()
        for _ in range(needed):
            nursery.start_soon(fetch_one)
        await first.wait()
        while True:
            await trio.sleep(SPARE_S + trio.current_time() - begun_s)
            running += 1
            nursery.start_soon(fetch_one)
    if len(found) < needed:
        raise _unavailable(f"only {len(found)} of {len(names)} fragments are left, {needed} needed")
    return found


@asynccontextmanager
async def ungrouped() -> AsyncIterator[None]:
    """Raise the first expected error of several tasks, not a group."""
    try:
        yield
    except BaseExceptionGroup as group:
        raise first_error(group, AiosError) from None


def _unavailable(why: str) -> Unavailable:
    return Unavailable("object_unavailable", f"the object cannot be read: {why}", Trait.UNSERVED)
