"""How a machine lays out quantized weights, and reads them. No bit of a result depends on it."""

from dataclasses import dataclass
from typing import Final, Literal


@dataclass(frozen=True, slots=True)
class TileKind:
    """The code of the innermost loops. Each runs on any processor, but is fast only on its own."""

    name: str
    lanes: int
    """The words of a vector, and so the outputs of a panel."""
    sums: Literal["quads", "pairs", "plain"]
    """Products of bytes are added four at a time to words, or two at a time to shorts, or in
    whatever way the compiler finds."""


WIDE_VNNI: Final = TileKind("AVX-512 VNNI", 16, "quads")
AVX512: Final = TileKind("AVX-512", 16, "pairs")
VNNI: Final = TileKind("AVX-VNNI", 8, "quads")
AVX2: Final = TileKind("AVX2", 8, "pairs")
PORTABLE: Final = TileKind("portable", 8, "plain")
TILE_KINDS: Final = (WIDE_VNNI, AVX512, VNNI, AVX2, PORTABLE)
"""From the fastest to the slowest."""


@dataclass(frozen=True, slots=True)
class Layout:
    tiles: TileKind = PORTABLE
    streams: int = 4
    """The words of a block are dealt out to so many places that lie far apart: 1, 2 or 4."""
    ahead_bytes: int = 768
    """Each stream is fetched so far ahead."""

    @property
    def name(self) -> str:
        """Of all that decides where a byte lies."""
        return f"{self.tiles.lanes}x{self.streams}"


PLAIN_LAYOUT: Final = Layout()
