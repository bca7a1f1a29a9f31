"""Divides a data set unevenly, for experiments."""

from typing import Final

import numpy as np
import numpy.typing as npt

from p2p_aios.errors import Invalid

ATTEMPTS_MAX: Final = 1000


def dirichlet_split(
    labels: npt.NDArray[np.int64], parts: int, alpha: float, seed: int, rows_min: int = 8
) -> list[npt.NDArray[np.int64]]:
    """Divide the rows into parts. Returns the row numbers of each part.

    Each class is divided by its own sample from Dirichlet(alpha) (Hsu et al., arXiv:1909.06335).
    A small alpha gives very uneven parts. Samples are repeated until each part has `rows_min` rows.
    labels: (rows,). Raises Invalid(`split_impossible`) after ATTEMPTS_MAX attempts.
    """
    random = np.random.Generator(np.random.PCG64(seed))
    for _ in range(ATTEMPTS_MAX):
        split = _draw(labels, parts, alpha, random)
        if min(len(part) for part in split) >= rows_min:
            return split
    raise Invalid(
        "split_impossible", f"no draw gives each of {parts} parts {rows_min} rows; use fewer parts"
    )


def similarity_split(
    labels: npt.NDArray[np.int64], parts: int, gamma: float, seed: int
) -> list[npt.NDArray[np.int64]]:
    """Divide the rows into parts of nearly equal size. Returns the row numbers of each part.

    A share `gamma` of the rows is divided at random, the rest in the order of its classes. So 1
    gives equal parts, and 0 gives parts with one or two classes (Hsieh et al., arXiv:1910.00189).
    labels: (rows,).
    """
    order = np.random.Generator(np.random.PCG64(seed)).permutation(len(labels))
    alike, rest = np.split(order, [int(gamma * len(order))])
    by_class = rest[np.argsort(labels[rest], kind="stable")]
    pieces = zip(np.array_split(alike, parts), np.array_split(by_class, parts), strict=True)
    return [np.sort(np.concatenate(pair)) for pair in pieces]


def _draw(
    labels: npt.NDArray[np.int64], parts: int, alpha: float, random: np.random.Generator
) -> list[npt.NDArray[np.int64]]:
    chosen: list[list[npt.NDArray[np.int64]]] = [[] for _ in range(parts)]
    for label in np.unique(labels):
        rows = random.permutation(np.flatnonzero(labels == label))
        shares = random.dirichlet(np.full(parts, alpha))
        cuts = (np.cumsum(shares)[:-1] * len(rows)).astype(int)
        for part, piece in zip(chosen, np.split(rows, cuts), strict=True):
            part.append(piece)
    return [np.sort(np.concatenate(pieces)) for pieces in chosen]
