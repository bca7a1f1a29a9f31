"""What a model may use on this machine: code, pretrained models, documents and a device.

A task can name Python code by its import path. Importing runs that code, so a family imports
nothing unless the owner of the machine has allowed this very path.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Final

from p2p_aios.codec.cid import cid_of, format_cid
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.types.pretrained import NONE_ALLOWED, AllowedBases
from p2p_aios.units import Cid


@dataclass(frozen=True, slots=True)
class _Permission:
    paths: frozenset[str]
    documents: Mapping[Cid, bytes]
    device: str
    bases: AllowedBases | None


_NOTHING: Final = _Permission(frozenset(), {}, "cpu", NONE_ALLOWED)
_CURRENT: Final = ContextVar("permission", default=_NOTHING)


@contextmanager
def allowing(
    paths: Iterable[str],
    documents: Iterable[bytes] = (),
    device: str = "cpu",
    bases: AllowedBases | None = NONE_ALLOWED,
) -> Iterator[None]:
    """Inside, code with these import paths may run, and no other. Outside, none may.

    documents: blobs, such as recipes and features, that `document` then finds by their CIDs.
    device: where PyTorch trains, such as `cuda:0`.
    bases: None allows every pretrained model. That is for a user who has asked for a model.
    """
    known = {cid_of(blob): blob for blob in documents}
    token = _CURRENT.set(_Permission(frozenset(paths), known, device, bases))
    try:
        yield
    finally:
        _CURRENT.reset(token)


def is_allowed(path: str) -> bool:
    return path in _CURRENT.get().paths


def check_allowed(path: str) -> None:
    """Raises Invalid(`module_not_allowed`)."""
    if not is_allowed(path):
        raise Invalid("module_not_allowed", f"nobody has allowed {path} on this machine")


def document(cid: Cid) -> bytes:
    """Raises Unavailable(`blob_unavailable`)."""
    try:
        return _CURRENT.get().documents[cid]
    except KeyError:
        raise Unavailable(
            "blob_unavailable", f"the model needs the document {format_cid(cid)}, which is not here"
        ) from None


def bases() -> AllowedBases | None:
    return _CURRENT.get().bases


def device() -> str:
    return _CURRENT.get().device
