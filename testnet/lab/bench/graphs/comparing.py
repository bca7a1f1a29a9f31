"""Times one model beside ONNX Runtime, and compares their outputs."""

import hashlib
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any, Final

import numpy as np
import onnx
import onnxruntime

from compute.exact.graph.form import TEXT, Tensor
from compute.exact.graph.meter import WORK_PER_S
from compute.exact.graph.program import Outcome, Program
from testnet.lab.bench import Measured
from testnet.lab.bench.graphs.rows import Feeds

BATCH_SIZES: Final = (1, 8, 64, 512, 4096)
GROUP_SIZES: Final = (1, 7)
HASHED_ROWS: Final = 128
TURNS: Final = 5
TURN_S_MIN: Final = 0.1
Rows = list[Sequence[Tensor]]
"""The outputs of each row."""


def compare_model(program: Program, path: Path, feeds: Feeds, has_classes: bool) -> Measured:
    """Measure the program of this file. feeds: in the order of its inputs."""
    session = _open_session(path)
    inputs = [x[:, None] for x in feeds.values()]
    count = len(inputs[0])
    outcomes = run_rows(program, inputs)
    ours, theirs = _by_row(outcomes), _run_peer(session, feeds, 1)
    sizes = sorted({min(size, count) for size in BATCH_SIZES})
    best = min(sizes, key=partial(_try_size, session, feeds))
    runs = partial(run_rows, program, inputs), partial(_run_peer, session, feeds, best)
    turns = [[processor_s(run) for run in runs] for _ in range(TURNS)]
    own_s, peer_s = map(median, zip(*turns, strict=True))
    first = [x[:HASHED_ROWS] for x in inputs]
    hashes = {_hash(_run_groups(program, first, size)) for size in GROUP_SIZES}
    figures = {
        "row_us": 1e6 * own_s / count,
        "time_ratio": median(own / peer for own, peer in turns),
        "charge_ratio": own_s / charged_s(outcomes),
        "same_bits": float(hashes == {_hash(ours[:HASHED_ROWS])}),
        **compare_outputs(ours, theirs, has_classes),
    }
    return figures, {"row_us": 1e6 * peer_s / count, "batch_rows": best}


def compare_outputs(ours: Rows, theirs: Rows, has_classes: bool) -> dict[str, float]:
    """Find the largest difference, in millionths of an output's largest value, and the share of
    rows with the same classes: their labels, or else the places of their highest scores."""
    differences, labels, places = [0.0], [], []
    for place in range(len(theirs[0])):
        own, peer = (np.stack([row[place] for row in rows]) for rows in (ours, theirs))
        own = own.reshape(peer.shape)
        if peer.dtype.kind == "f":
            differences.append(np.abs(own - peer).max() / np.abs(peer).max())
            places.append(own.argmax(-1) == peer.argmax(-1))
        else:
            labels.append(own == peer)
    figures = {"difference_ppm": 1e6 * float(np.max(differences))}
    if has_classes:
        agreed = np.hstack([same.reshape(len(ours), -1) for same in labels or places])
        figures["same_classes"] = float(agreed.all(axis=1).mean())
    return figures


def run_rows(program: Program, inputs: Sequence[Tensor]) -> list[Outcome]:
    """Run all rows. Raises the fault of any: a row that fails early would look fast."""
    outcomes = list(program.run(inputs))
    for outcome in outcomes:
        if outcome.fault is not None:
            raise outcome.fault
    return outcomes


def charged_s(outcomes: Sequence[Outcome]) -> float:
    """Add up the time for which these rows are charged."""
    return sum(len(outcome.rows) * outcome.cost.work for outcome in outcomes) / WORK_PER_S


def processor_s(run: Callable[[], object]) -> float:
    """Time a call, with all threads of the process. A short one is repeated."""
    start_s, calls = time.process_time(), 0
    while (spent_s := time.process_time() - start_s) < TURN_S_MIN or not calls:
        run()
        calls += 1
    return spent_s / calls


def _open_session(path: Path) -> Any:
    """A ZipMap goes, because it builds a dictionary for each row, which AIOS does not."""
    model = onnx.load(path)
    for node in (node for node in model.graph.node if node.op_type == "ZipMap"):
        node.CopyFrom(onnx.helper.make_node("Identity", node.input, node.output))
        for output in model.graph.output:
            if output.name in node.output:
                output.type.CopyFrom(
                    onnx.helper.make_tensor_type_proto(onnx.TensorProto.FLOAT, None)
                )
    options = onnxruntime.SessionOptions()
    options.graph_optimization_level = onnxruntime.GraphOptimizationLevel.ORT_ENABLE_ALL
    options.intra_op_num_threads = options.inter_op_num_threads = 1
    options.log_severity_level = 3
    return onnxruntime.InferenceSession(
        model.SerializeToString(), options, ["CPUExecutionProvider"]
    )


def _try_size(session: Any, feeds: Feeds, size: int) -> float:
    """The time for a row. The first batch of a size also plans its memory."""
    first = {name: x[: max(size, len(x) // 4)] for name, x in feeds.items()}
    run = partial(_run_peer, session, first, size)
    return min(processor_s(run), processor_s(run)) / min(map(len, first.values()))


def _run_peer(session: Any, feeds: Feeds, size: int) -> Rows:
    starts = range(0, min(map(len, feeds.values())), size)
    return [
        session.run(None, {name: x[at : at + size] for name, x in feeds.items()}) for at in starts
    ]


def _run_groups(program: Program, inputs: Sequence[Tensor], size: int) -> Rows:
    groups = ([x[at : at + size] for x in inputs] for at in range(0, len(inputs[0]), size))
    return [row for group in groups for row in _by_row(run_rows(program, group))]


def _by_row(outcomes: Sequence[Outcome]) -> Rows:
    rows = {
        row: [y[place, ...] for y in outcome.outputs]
        for outcome in outcomes
        for place, row in enumerate(outcome.rows)
    }
    return [rows[row] for row in sorted(rows)]


def _hash(rows: Rows) -> bytes:
    pieces = (
        repr(y.tolist()).encode() if y.dtype == TEXT else y.tobytes() for row in rows for y in row
    )
    return hashlib.sha256(b"".join(pieces)).digest()
