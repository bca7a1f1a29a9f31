"""Turns an ONNX file into a graph, on its owner's machine. Nothing else reads protobuf.

Receipts hash the graph, so it must follow from the file alone. ONNX's package only parses:
its version converter, shape inference and function bodies change between its releases.

`drafts` lists the nodes that the outputs need, `opsets` rewrites old forms, and `assembly` numbers
the values. `tensors` reads weights, and `refusal` collects all that cannot run.

That graph means what ONNX says. Where this is not what the original model gives, `corrections`
rewrites it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from google.protobuf.message import DecodeError
from onnx import ModelProto, ValueInfoProto

from compute.exact.graph.form import Graph
from compute.exact.graph.loading import check_graph
from compute.formats.onnx.canonical import check_size
from compute.formats.onnx.foreign import refuse_foreign
from compute.formats.onnx.importing.assembly import Assembly, Classes
from compute.formats.onnx.importing.drafts import list_drafts, outer_name
from compute.formats.onnx.importing.refusal import Refusal
from compute.formats.onnx.importing.tensors import TensorReader, read_text, refuse_pointer
from compute.formats.onnx.importing.word_head import drop_word_head
from compute.formats.onnx.packing import malformed


class Port(NamedTuple):
    """An input or an output, as the file declares it."""

    name: str
    dtype: np.dtype[Any]
    shape: tuple[int | None, ...] | None
    """None stands for a free axis, or for an unknown number of axes."""


@dataclass(frozen=True, slots=True)
class ImportedModel:
    graph: Graph
    inputs: tuple[Port, ...]
    outputs: tuple[Port, ...]
    classes: Classes
    """Those of its ZipMap or its classifier, or none."""
    metadata: Mapping[str, str]
    """It may hold the owner's paths, and must stay on this machine."""
    producer: str
    """The program that has written the file."""


def import_onnx(path: Path, drops_head: bool = False) -> ImportedModel:
    """Read a file, with its external data. Raises as `import_proto` and `refuse_foreign`.

    drops_head: as in `drop_word_head`.
    """
    refuse_foreign(path)
    model = _parse(path)
    if drops_head:
        drop_word_head(model)
    return import_proto(model, path)


def import_proto(model: ModelProto, path: Path | None = None) -> ImportedModel:
    """Translate a parsed file. Raises Invalid: `graph_unsupported`, `graph_malformed`."""
    refusal = Refusal()
    assembly = Assembly(model, TensorReader(path, refusal), refusal)
    for draft in list_drafts(model):
        assembly.add(draft)
    graph = assembly.finish()
    inputs = tuple(_read_port(value, refusal) for value in assembly.inputs)
    outputs = tuple(
        Port(read_text(value.name), np.dtype(np.float32), (None, len(classes)))
        if (classes := assembly.zipped.get(outer_name(value.name)))
        else _read_port(value, refusal)
        for value in model.graph.output
    )
    refusal.check(graph.nodes)
    check_graph(graph)
    metadata = {str(entry.key): str(entry.value) for entry in model.metadata_props}
    classes, producer = assembly.find_classes(), str(model.producer_name)
    return ImportedModel(graph, inputs, outputs, classes, metadata, producer)


def _parse(path: Path) -> ModelProto:
    check_size(path.stat().st_size)
    if not path.is_file():
        raise malformed(f"{path.name} is not a regular file")
    data, model = path.read_bytes(), ModelProto()
    refuse_pointer(path.name, data)
    damaged = malformed(f"{path.name} is no ONNX file, or is cut short; copy or export it again")
    try:
        model.ParseFromString(data)
    except DecodeError, UnicodeDecodeError:
        raise damaged from None
    if not (model.graph.output and model.opset_import):
        raise damaged
    return model


def _read_port(value: ValueInfoProto, refusal: Refusal) -> Port:
    name, tensor = read_text(value.name), value.type.tensor_type
    if not value.type.HasField("tensor_type"):
        refusal.add("an input or output that is not declared as a tensor")
        return Port(name, np.dtype(np.float32), None)
    shape = tuple(axis.dim_value if axis.dim_value > 0 else None for axis in tensor.shape.dim)
    dtype = refusal.read_type(tensor.elem_type)
    return Port(name, dtype, shape if tensor.HasField("shape") else None)
