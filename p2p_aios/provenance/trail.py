"""The trail of a validator that has read all rows of a dataset.

Only those who have read every chunk can calculate it, because each digest begins with a seed that
nobody knew before. So a validator cannot guess what the others will find.
"""

from p2p_aios.crypto.hashing import sha256
from p2p_aios.pump.packed import ReadChunk
from p2p_aios.tables.dataset import Dataset
from p2p_aios.units import Cid, Hash


class ReadingTrail:
    """Reads chunks, and remembers a digest of each."""

    def __init__(self, read: ReadChunk, seed: Hash) -> None:
        self._read = read
        self._seed = seed
        self._digests: dict[Cid, Hash] = {}

    async def read(self, chunk: Cid) -> bytes:
        data = await self._read(chunk)
        self._digests[chunk] = sha256(self._seed + data)
        return data

    async def finish(self, dataset: Dataset) -> Hash:
        """The trail over all chunks. Reads those that nobody has read yet."""
        chunks = [chunk.cid for table in dataset.tables for chunk in table.chunks]
        for chunk in chunks:
            if chunk not in self._digests:
                await self.read(chunk)
        return sha256(b"".join(self._digests[chunk] for chunk in chunks))
