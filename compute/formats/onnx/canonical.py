"""The one form in which a graph travels and is hashed, so that only its owner reads protobuf.

Its tensors are the constants, and then those of attributes in their order. `packing` writes them,
with this label:

    [version, inputs, constants, [[operator, version, inputs, outputs, attributes], ...], outputs]

Attributes are pairs, sorted by name. A float is the 8 bytes of a double, and null stands for the
next tensor. The bytes are cut into blobs of one size, and a shorter last one.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import RANK_MAX, Attribute, Graph, Node, Tensor
from compute.formats.onnx.packing import are_counts, malformed, pack, unpack
from p2p_aios.errors import Invalid

BLOB_BYTES: Final = 63 << 20
"""It leaves room for encryption in the largest blob of a job."""
GRAPH_BYTES_MAX: Final = 15 * BLOB_BYTES
"""A model has 16 blobs at most, and one is its document."""
_HEADER_BYTES_MAX: Final = 4 << 20
_VERSION: Final = 1
_FLOAT: Final = struct.Struct("<d")


def encode_graph(graph: Graph) -> tuple[bytes, ...]:
    """Write a graph as blobs. Raises Invalid(`graph_unsupported`) if it is too large."""
    tensors = list(graph.constants)
    nodes = [_write_node(node, tensors) for node in graph.nodes]
    label = [_VERSION, graph.inputs, len(graph.constants), nodes, graph.outputs]
    pieces = list(pack(label, tensors))
    if len(pieces[0]) > _HEADER_BYTES_MAX:
        raise Invalid("graph_unsupported", "the graph has too many nodes and attributes")
    check_size(sum(map(len, pieces)))
    return tuple(_cut(pieces))


def decode_graph(blobs: Sequence[bytes]) -> Graph:
    """Read a stranger's graph, which `Program` then checks. Raises Invalid(`graph_malformed`)."""
    sizes = [len(blob) for blob in blobs]
    is_cut = sizes and set(sizes[:-1]) <= {BLOB_BYTES} and 0 < sizes[-1] <= BLOB_BYTES
    if not is_cut or sum(sizes) > GRAPH_BYTES_MAX:
        raise malformed("the blobs of the graph have wrong sizes")
    label, tensors = unpack(blobs, _HEADER_BYTES_MAX)
    if not (isinstance(label, list) and len(label) == 5 and are_counts(label[:3])):
        raise malformed("the header describes no graph")
    version, inputs, constants, nodes, outputs = label
    if version != _VERSION or not (isinstance(nodes, list) and are_counts(outputs)):
        raise malformed(f"the header describes no graph of version {_VERSION}")
    if any(x.ndim > RANK_MAX for x in tensors):
        raise malformed("a tensor has too many axes")
    further = iter(tensors[constants:])
    nodes = tuple(_read_node(node, further) for node in nodes)
    if constants > len(tensors) or next(further, None) is not None:
        raise malformed("the graph has too few or too many tensors")
    return Graph(inputs, tuple(tensors[:constants]), nodes, tuple(outputs))


def check_size(size_bytes: int) -> None:
    """Refuse a graph that no job can carry. Raises Invalid(`graph_unsupported`)."""
    if size_bytes > GRAPH_BYTES_MAX:
        why = f"the model is larger than {GRAPH_BYTES_MAX >> 20} MiB"
        raise Invalid("graph_unsupported", f"{why}; use a smaller one, or quantize it to int8")


def _cut(pieces: Iterable[memoryview]) -> Iterator[bytes]:
    blob: list[memoryview] = []
    room = BLOB_BYTES
    for piece in pieces:
        rest = piece
        while len(rest) > room:
            yield b"".join([*blob, rest[:room]])
            blob, rest, room = [], rest[room:], BLOB_BYTES
        blob.append(rest)
        room -= len(rest)
    yield b"".join(blob)


def _write_node(node: Node, tensors: list[Tensor]) -> list[Any]:
    attributes: list[Any] = []
    for name, value in sorted(node.attributes.items()):
        if isinstance(value, np.ndarray):
            tensors.append(value)
            attributes.append([name, None])
        else:
            attributes.append([name, _FLOAT.pack(value) if isinstance(value, float) else value])
    return [node.operator, node.version, node.inputs, node.outputs, attributes]


def _read_node(written: Any, tensors: Iterator[Tensor]) -> Node:
    match written:
        case [str(operator), version, list(inputs), outputs, list(pairs)]:
            attributes = [_read_attribute(pair, tensors) for pair in pairs]
            names = [name for name, _ in attributes]
            given = [value for value in inputs if value is not None]
            if are_counts([version, outputs, *given]) and names == sorted(set(names)):
                return Node(operator, tuple(inputs), outputs, dict(attributes), version)
    raise malformed("a node is not in the canonical form")


def _read_attribute(pair: object, tensors: Iterator[Tensor]) -> tuple[str, Attribute]:
    match pair:
        case [str(name), str(text)]:
            return name, text
        case [str(name), int(number)] if type(number) is int and -(1 << 63) <= number < 1 << 63:
            return name, number
        case [str(name), bytes(data)] if len(data) == _FLOAT.size:
            return name, _FLOAT.unpack(data)[0]
        case [str(name), None] if (tensor := next(tensors, None)) is not None:
            return name, tensor
    raise malformed("an attribute is not in the canonical form")
