"""Tests this machine before it runs a graph: small graphs must give the hash that all others get.

They also make every loop compile, which a process can no longer do inside the sandbox.
"""

import hashlib
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Final

import numpy as np

from compute.exact.float32.modes import check_modes
from compute.exact.graph import known_fusion, known_integers, known_tables
from compute.exact.graph.form import TEXT, Attribute, Graph, Node, Tensor
from compute.exact.graph.loops import Loops
from compute.exact.graph.program import Program
from compute.exact.transformer.seeded import seeded_floats
from p2p_aios.errors import Unavailable

KNOWN_HASH: Final = "abe8f88e59fb85540df89cf076704eaa97448b26cef8dfc5f7e704724f87c3ff"
"""Of version 1. It never changes."""
INTEGERS_HASH: Final = "73fe900282124c2e4a47b8e3f9f5dd3bf2b17f2833570a45cd7b7d7229613bcf"
"""Of `known_integers`. It never changes either."""
FUSION_HASH: Final = "cc1c4a7c61deb40196e4b01c351c054d9d352beaefc32dbcf6c19c3c0a51b492"
"""Of `known_fusion`. It is the same with and without fusion."""
_EXTREMES: Final = (0.0, -0.0, 1e-42, -1e-20, 2.0**-40, 0.25, 39.5, -88.0, 3e38, np.inf, -np.inf)

Case = tuple[Graph, list[Tensor]]


def checked_loops() -> Loops:
    """Compile all loops, and test them. Raises Unavailable(`arithmetic_differs`).

    The reference never stands in for them: it would take far longer than rows are charged.
    """
    from compute.exact.graph.loops import compiled

    check_modes()
    if not _gives_known_hash(compiled):
        why = "this machine does not calculate graphs as all others do; install numba anew"
        raise Unavailable("arithmetic_differs", why)
    return compiled


def hash_cases(cases: Iterable[Case], loops: Loops) -> str:
    """Hash what each row gets: its outputs, or the code of its error."""
    trail = hashlib.sha256()
    for graph, feeds in cases:
        results = {}
        for outcome in Program(graph, loops).run(feeds):
            for place, row in enumerate(outcome.rows):
                outputs = [_describe(y[place, ...]) for y in outcome.outputs]
                results[int(row)] = outcome.fault.code if outcome.fault else outputs
        trail.update(ascii(sorted(results.items())).encode())
    return trail.hexdigest()


def list_cases() -> Iterator[Case]:
    """Make graphs, with their feeds, that together use every compiled loop for floats."""
    x = seeded_floats("x", (2, 7, 400))
    edges = np.concatenate([4 * x[0, 0], np.array([*_EXTREMES, np.nan], np.float32)])[None]
    for name in ("Relu", "Sigmoid", "Tanh", "Erf", "Gelu", "Exp", "Log", "Sqrt"):
        yield _case(name, edges)
    yield _case("Sin", 100 * x[:, 0])
    yield _case("Clip", edges, np.array(0, np.float32), np.array(6, np.float32))
    yield _case("Cast", edges, to=6)
    yield _case("Softmax", np.where(x < -1, -np.inf, 20 * x))
    yield _case("ReduceSum", x)
    yield _case("LayerNormalization", x, x[0, 0], x[0, 1])
    for shape, bits in (((400, 50), 24), ((400, 50), 8), ((400, 3), 24), ((2, 400, 5), 24)):
        yield _case("MatMul", x, seeded_floats("w", shape, bits))
    yield _case("MatMul", x.astype(np.float64) / 3, x[0].T.astype(np.float64))
    image = seeded_floats("image", (2, 1, 20, 5, 4))
    yield _case("Conv", image, seeded_floats("taps", (20, 1, 3, 3)), group=20)
    yield from known_tables.cases()


@cache
def _gives_known_hash(loops: Loops) -> bool:
    lists = list_cases(), known_integers.cases(), known_fusion.cases()
    return [hash_cases(cases, loops) for cases in lists] == [KNOWN_HASH, INTEGERS_HASH, FUSION_HASH]


def _case(operator: str, x: Tensor, *constants: Tensor, **attributes: Attribute) -> Case:
    count = 1 + len(constants)
    return Graph(1, constants, (Node(operator, tuple(range(count)), 1, attributes),), (count,)), [x]


def _describe(y: Tensor) -> object:
    return y.dtype.str, y.shape, y.tolist() if y.dtype == TEXT else y.tobytes().hex()
