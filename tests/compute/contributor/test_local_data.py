"""Data files: what is wrong with one is told in a sentence, and costs no more than its bytes."""

import contextlib
import io
import os
import resource
import struct
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from compute.exact.shard import LABEL_MAX
from compute.models.local_data import LocalData, load_local_data, save_local_data
from p2p_aios.errors import AiosError, Invalid

X, Y = np.arange(6, dtype=np.float32).reshape(3, 2), np.array([0, 1, 1])


def archive(pack: int = zipfile.ZIP_STORED, **members: Any) -> bytes:
    """An .npz; a member may be given as its bytes."""
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", pack) as writer:
        for name, value in members.items():
            writer.writestr(f"{name}.npy", value if isinstance(value, bytes) else npy(value))
    return file.getvalue()


def npy(value: Any) -> bytes:
    file = io.BytesIO()
    np.save(file, value, allow_pickle=True)
    return file.getvalue()


def claiming(shape: str) -> bytes:
    """An .npy whose header names a shape that its bytes do not have."""
    header = f"{{'descr': '<f4', 'fortran_order': False, 'shape': {shape}, }}\n".encode()
    return b"\x93NUMPY\x01\x00" + struct.pack("<H", len(header)) + header + bytes(24)


def twice() -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as writer:
        for name, value in (("x.npy", X), ("y.npy", Y), ("x", X + 1)):
            writer.writestr(name, npy(value))
    return file.getvalue()


def patched(data: bytes, offset: int, value: int) -> bytes:
    """`data` with a field of every member's headers changed, local and central."""
    changed = bytearray(data)
    for mark, start in ((b"PK\x03\x04", 6), (b"PK\x01\x02", 8)):
        place = data.find(mark)
        while place >= 0:
            struct.pack_into("<H", changed, place + start + offset, value)
            place = data.find(mark, place + 1)
    return bytes(changed)


GOOD = archive(x=X, y=Y)
SMALL = archive(zipfile.ZIP_DEFLATED, x=X, y=Y)
ENCRYPTED, METHOD = 0, 2
"""Offsets of the flags and of the way of packing."""


def refusal(path: Path) -> str:
    with pytest.raises(AiosError) as caught:
        load_local_data(path)
    assert caught.value.code.startswith("data_")
    assert "pickle" not in caught.value.message
    return caught.value.message


def load(folder: Path, data: bytes) -> LocalData:
    (folder / "data.npz").write_bytes(data)
    return load_local_data(folder / "data.npz")


def test_what_is_saved_is_loaded(tmp_path: Path) -> None:
    save_local_data(tmp_path / "saved.npz", LocalData(X, Y))
    np.savez_compressed(tmp_path / "packed.npz", y=Y.astype(">u8"), x=np.asfortranarray(X), z=X)
    for name in ("saved", "packed"):
        found = load_local_data(tmp_path / f"{name}.npz")
        assert np.array_equal(found.x, X)
        assert np.array_equal(found.y, Y)
        assert (found.x.dtype, found.y.dtype) == (np.float32, np.int64)


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"", "no .npz file"),
        (npy(X), "no .npz file"),
        (b"5.1,3.5,1.4,0.2,0\n" * 9, "no .npz file"),
        (b"\x80\x04\x95 a pickle", "numpy.savez"),
        (GOOD[: len(GOOD) // 2], "damaged or incomplete"),
        (patched(GOOD, ENCRYPTED, 1), "numpy.savez"),
        (patched(SMALL, METHOD, 9), "numpy.savez"),  # Deflate64, as Windows writes
        (patched(GOOD, METHOD, 14), "numpy.savez"),
        (twice(), "more than one 'x'"),
        (archive(X=X, Y=Y), "no 'x', but 'X', 'Y'"),
        (archive(x=claiming(f"({2**46},)"), y=Y), "damaged"),
        (archive(x=claiming("(-1, 2)"), y=Y), "damaged"),
        (archive(x=claiming("(999, 2)"), y=Y), "damaged or incomplete"),
        (archive(x=claiming("(3, 1)"), y=Y), "damaged or incomplete"),
        (archive(x=claiming("(" * 2000), y=Y), "damaged"),
        (archive(x=X, y=np.array([None, None, None])), "objects, not plain numbers"),
        (archive(x=np.array([["a"]]), y=Y), "'x' contains"),
        (archive(x=X.astype(complex), y=Y), "'x' contains complex"),
        (archive(x=X[0], y=Y), "rows × columns"),
        (archive(x=X[:0], y=Y[:0]), "rows × columns"),
        (archive(x=X, y=Y[:2]), "a class number for each of 3 rows"),
        (archive(x=X, y=X), "a class number for each of 3 rows"),
        (archive(x=X + np.nan, y=Y), "NaN or infinity"),
        (archive(x=X.astype(float) + 1e300, y=Y), "x contains 1e+300; scale"),
        (archive(x=X, y=Y.astype(float)), "y must be integers, not float64"),
        (archive(x=X, y=Y - 1), "y contains -1"),
        (archive(x=X, y=Y + LABEL_MAX), f"y contains {LABEL_MAX + 1}"),
        (archive(x=X, y=Y.astype(np.uint64) + np.uint64(2**63)), f"y contains {2**63 + 1}"),
    ],
)
def test_what_is_almost_right_is_told(tmp_path: Path, data: bytes, why: str) -> None:
    (tmp_path / "data.npz").write_bytes(data)
    assert why in refusal(tmp_path / "data.npz")


@pytest.mark.parametrize(
    ("make", "why"),
    [
        (lambda _: None, "there is no"),
        (lambda path: path.mkdir(), "a folder"),
        (os.mkfifo, "a pipe"),
        (lambda path: path.symlink_to("gone"), "a link to a file that does not exist"),
    ],
)
def test_what_is_no_file(tmp_path: Path, make: Callable[[Path], None], why: str) -> None:
    make(tmp_path / "data.npz")
    assert why in refusal(tmp_path / "data.npz")


def test_a_claim_costs_no_memory(tmp_path: Path) -> None:
    """A header may name 3 GiB in a file of some hundred bytes."""
    (tmp_path / "data.npz").write_bytes(archive(x=claiming(f"({3 << 18}, {1 << 10})"), y=Y))
    peak_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    refusal(tmp_path / "data.npz")
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss < peak_kib + (8 << 10)


def test_an_array_beyond_the_limit_is_not_unpacked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("p2p_aios.tables.archive.ARRAY_BYTES_MAX", 1 << 12)
    np.savez_compressed(tmp_path / "data.npz", x=np.zeros((3, 1 << 10)), y=Y)
    assert "'x' is larger than" in refusal(tmp_path / "data.npz")


@given(st.sampled_from([GOOD, SMALL]), st.data())
def test_damage_is_told_or_harmless(
    tmp_path_factory: pytest.TempPathFactory, good: bytes, data: st.DataObject
) -> None:
    damaged = bytearray(good)
    for place in data.draw(st.lists(st.integers(0, len(good) - 1), max_size=3)):
        damaged[place] = data.draw(st.integers(0, 255))
    del damaged[data.draw(st.integers(0, len(good))) :]
    with contextlib.suppress(Invalid):
        assert load(tmp_path_factory.getbasetemp(), bytes(damaged)).x.shape == X.shape
