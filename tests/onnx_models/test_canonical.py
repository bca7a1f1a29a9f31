"""The canonical form: each graph has one encoding, and the reader accepts nothing else."""

import math
from random import Random

import numpy as np
import pytest

from compute.exact.graph.form import RANK_MAX, TEXT, TYPES, Graph, Node, Tensor
from compute.formats.onnx import canonical
from compute.formats.onnx.canonical import decode_graph, encode_graph
from p2p_aios.codec import cbor
from p2p_aios.errors import Invalid
from p2p_aios.types.engines import MODEL_BLOBS_MAX
from p2p_aios.types.request import BLOB_BYTES_MAX

WORDS = ["", "a", "axis", "größe", "\0", "🙂"]
SCALARS = [0, -1, 2**63 - 1, -(2**63), 0.0, -0.0, 0.1, math.inf, math.nan, *WORDS]


def random_tensor(random: Random) -> Tensor:
    dtype = random.choice(list(TYPES.values()))
    shape = random.choices([0, 1, 2, 3], [1, 8, 4, 2], k=random.choice([0, 1, 2, 3, RANK_MAX]))
    if dtype.kind in "Ob":
        x = np.array(random.choices(WORDS if dtype == TEXT else [0, 1], k=math.prod(shape)), dtype)
    else:
        x = np.frombuffer(random.randbytes(math.prod(shape) * dtype.itemsize), dtype)
    return x[:: random.choice([1, -1])].reshape(shape, order=random.choice("CF"))


def random_graph(random: Random) -> Graph:
    nodes = []
    for _ in range(random.randrange(1, 4)):
        names = random.sample(WORDS, random.randrange(4))
        values = [random.choice([random.choice(SCALARS), random_tensor(random)]) for _ in names]
        inputs = tuple(random.choices([None, 0, 1, 300], k=random.randrange(4)))
        nodes.append(Node(random.choice(WORDS), inputs, 2, dict(zip(names, values, strict=True))))
    constants = tuple(random_tensor(random) for _ in range(random.randrange(4)))
    return Graph(random.randrange(3), constants, tuple(nodes), (random.randrange(9),))


def describe(x: object) -> object:
    if isinstance(x, Graph):
        return x.inputs, x.outputs, [*map(describe, x.constants + x.nodes)]
    if isinstance(x, Node):
        attributes = {name: describe(value) for name, value in x.attributes.items()}
        return x.operator, x.version, x.inputs, x.outputs, attributes
    if isinstance(x, np.ndarray):
        return x.dtype, x.shape, x.tolist() if x.dtype == TEXT else x.tobytes()
    return repr(x)


@pytest.mark.parametrize("seed", range(10))
def test_a_graph_comes_back_wherever_its_blobs_are_cut(seed, monkeypatch):
    random = Random(seed)
    for size in range(1, 60):
        monkeypatch.setattr(canonical, "BLOB_BYTES", size)
        graph = random_graph(random)
        read = decode_graph(encode_graph(graph))
        assert describe(read) == describe(graph)
        assert all(x.flags.aligned for x in read.constants)


@pytest.mark.parametrize("seed", range(10))
def test_whatever_is_accepted_is_the_one_encoding(seed):
    random, verdicts = Random(seed), set()
    (blob,) = encode_graph(random_graph(random))
    for _ in range(500):
        at, new = random.randrange(len(blob)), random.randbytes(random.choice([0, 1, 1, 1, 2]))
        changed = (blob[:at] + new + blob[at + 1 :],)
        try:
            verdicts.add(encode_graph(decode_graph(changed)) == changed)
        except Invalid as fault:
            verdicts.add(fault.code)
    assert verdicts == {True, "graph_malformed"}


def forge(tensor: list, data: bytes, attributes: list) -> bytes:
    header = cbor.encode([[1, 0, 1, [["Neg", 1, [0], 1, attributes]], [1]], [tensor]])
    start = len(header).to_bytes(4, "little") + header
    return start + bytes(-len(start) % 16) + data


@pytest.mark.parametrize(
    ("tensor", "data", "attributes", "why"),
    [
        ([9], b"\2", [], "neither 0 nor 1"),
        ([10], b"ab", [], "known type"),
        ([2, True], b"a", [], "a shape"),
        ([2, -1], b"a", [], "a shape"),
        ([2, *[1] * 9], b"a", [], "too many axes"),
        ([1, 0, 2**62], b"", [], "too early"),
        ([1, 0], b"a", [], "not zero"),
        ([8, 2**40], b"", [], "too early"),
        ([8], b"\xff" * 4, [], "too early"),
        ([8], b"\3\0\0\0\xed\xa0\x80", [], "UTF-8"),
        ([2], b"ab", [], "follow the last"),
        ([2], b"a", [["b", 1], ["a", 1]], "a node"),
        ([2], b"a", [["a", 1], ["a", 1]], "a node"),
        ([2], b"a", [["a", True]], "an attribute"),
        ([2], b"a", [["a", 2**63]], "an attribute"),
        ([2], b"a", [["a", None]], "an attribute"),
    ],
)
def test_the_reader_refuses(tensor, data, attributes, why):
    with pytest.raises(Invalid, match=f"graph_malformed: .*{why}"):
        decode_graph([forge(tensor, data, attributes)])


def test_blobs_are_cut_in_one_way_and_fit_a_job():
    blob = forge([2], b"a", [])
    for blobs in ([], [blob, b""], [blob[:16], blob[16:]]):
        with pytest.raises(Invalid, match="wrong sizes"):
            decode_graph(blobs)
    assert canonical.BLOB_BYTES < BLOB_BYTES_MAX
    assert canonical.GRAPH_BYTES_MAX // canonical.BLOB_BYTES < MODEL_BLOBS_MAX


def test_weights_are_not_copied():
    (blob,) = encode_graph(Graph(0, (np.ones(3, np.int8), np.ones(100)), (), (1,)))
    weights = decode_graph([blob]).constants[1]
    assert np.shares_memory(weights, np.frombuffer(blob, np.uint8))
