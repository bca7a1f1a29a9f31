"""Runs all models and costly graphs, and puts the targets beside their figures."""

from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from statistics import median
from typing import Final

from huggingface_hub import cached_assets_path

from compute.exact.compiling import using_threads
from compute.exact.graph.known import checked_loops
from compute.exact.graph.program import Program
from compute.formats.onnx.importing import import_onnx
from testnet.lab.bench import Measured
from testnet.lab.bench.graphs.comparing import charged_s, compare_model, processor_s, run_rows
from testnet.lab.bench.graphs.costly import COSTLY_GRAPHS
from testnet.lab.bench.graphs.exporting import LARGE_MODELS, export_model
from testnet.lab.bench.graphs.rows import vary_rows

SMALL_ROWS: Final = 4096
TIME_TARGETS: Final = {
    **dict.fromkeys(("forest_pipeline", "xgboost", "lightgbm"), 1.0),
    **dict.fromkeys(("logistic", "tfidf", "mlp", "cnn", "lstm", "mobilenet"), 4.0),
    "resnet50": 1.2,
    "minilm": 1.0,
    **dict.fromkeys(("dinov2", "ner", "minilm_int8", "whisper_encoder", "wav2vec2"), 1.3),
}
CHARGE_TARGET: Final = 10.0
TARGETS: Final = {
    "charge_ratio": CHARGE_TARGET,
    "difference_ppm": 100.0,
    "same_classes": 1.0,
    "same_bits": 1.0,
}


@using_threads(1)
def measure_graphs(data: Path, report: Callable[[str], None]) -> Measured:
    """Measure on one thread. data: has the small models."""
    figures, peers = dict[str, float](), dict[str, float]()
    for path in list(_find_models(data, report)):
        name, (own, peer) = path.stem, measure_model(path)
        report(f"{name}: {own['time_ratio']:.2f} times the time of ONNX Runtime")
        targets = TARGETS | {"time_ratio": TIME_TARGETS[name]}
        figures |= {f"{name}_{key}": value for key, value in own.items()}
        peers |= {f"onnxruntime_{name}_{key}": value for key, value in peer.items()}
        peers |= {f"target_{name}_{key}": targets[key] for key in own if key in targets}
    for name in COSTLY_GRAPHS:
        figures[f"costly_{name}_charge_ratio"] = measure_costly(name)
        peers[f"target_costly_{name}_charge_ratio"] = CHARGE_TARGET
    return figures, peers


def measure_model(path: Path) -> Measured:
    """Compare one of `LARGE_MODELS`, or a model that has NAME.input.csv beside it."""
    model = import_onnx(path)
    if large := LARGE_MODELS.get(path.stem):
        feeds = large.rows()
    else:
        feeds = vary_rows(path.with_suffix(".input.csv"), model.inputs, SMALL_ROWS)
    ordered = {port.name: feeds[port.name] for port in model.inputs}
    has_classes = large is None or large.output == "logits"
    return compare_model(Program(model.graph, checked_loops()), path, ordered, has_classes)


def measure_costly(name: str) -> float:
    """Divide the time of one of `COSTLY_GRAPHS` by its charge."""
    graph, inputs = COSTLY_GRAPHS[name]()
    run = partial(run_rows, Program(graph, checked_loops()), inputs)
    charge_s = charged_s(run())
    return median(processor_s(run) for _ in range(3)) / charge_s


def _find_models(data: Path, report: Callable[[str], None]) -> Iterator[Path]:
    cache = Path(cached_assets_path("aios", "bench", "onnx"))
    for name in TIME_TARGETS:
        path = (cache if name in LARGE_MODELS else data) / f"{name}.onnx"
        if name in LARGE_MODELS and not path.is_file():
            report(f"exporting {path}")
            try:
                export_model(LARGE_MODELS[name], path)
            except (ImportError, OSError) as error:
                report(f"{name} is left out: {error}")
                continue
        yield path
