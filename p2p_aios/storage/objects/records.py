"""What is encrypted about an object: a manifest for its readers, and a label for its owner.

What everybody may know is a `types.storage.FragmentMap`.
"""

from dataclasses import dataclass, field
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.types.possession import FRAGMENT_BYTES
from p2p_aios.types.storage import COLUMNS_MAX, SEGMENTS_MAX
from p2p_aios.units import Hash

FILES_MAX: Final = 10_000
"""Largest number of files that are packed into one object."""
SEGMENT_BYTES_MAX: Final = COLUMNS_MAX * FRAGMENT_BYTES
NAME_BYTES_MAX: Final = 1024
Name = Annotated[str, Size(0, NAME_BYTES_MAX)]
ByteCount = Annotated[int, Range(0, 2**63 - 1)]


@dataclass(frozen=True, slots=True)
class Label:
    """The owner's note. With it, the key of the account is enough to read the object."""

    key: Hash
    """Key of the manifest."""
    name: Name
    size: ByteCount


@dataclass(frozen=True, slots=True)
class PackedFile:
    """A file inside an object."""

    name: Name
    """Path below the folder that was stored, with `/`."""
    start: ByteCount
    """Where it begins in the content of the object."""
    size: ByteCount


@dataclass(frozen=True, slots=True)
class Manifest:
    """Everything that is needed to read the object. It is the end of the last segment."""

    name: Name
    size: ByteCount
    """Size of the content in bytes."""
    salt: Hash = field(repr=False)
    commitment: Hash
    """See `keys.commitment_of`."""
    files: Annotated[tuple[PackedFile, ...], Size(0, FILES_MAX)]
    """Empty if the object is a single file."""
    keys: Annotated[tuple[Hash, ...], Size(0, SEGMENTS_MAX)]
    """Keys of the full segments."""
    rest: Annotated[bytes, Size(0, SEGMENT_BYTES_MAX)]
    """The content after the full segments. So a small object has only one segment.
    What follows the end of the content is the appendix: see `attributes`."""
