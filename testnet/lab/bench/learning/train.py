"""Measure `aios testnet train` on published tables, beside a training in one place.

Each table is trained through a network of its own. The task chooses its best round on rows that it
holds back. So the scores here come from other rows, which it never saw. The baseline learns from
all rows that the task was given.
"""

import time
from collections import Counter
from collections.abc import Callable, Sequence
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

from compute.export.api import load_model
from compute.planning.api import TaskWishes
from compute.planning.split import TEST_SHARE
from p2p_aios.progress import ProgressEvent
from p2p_aios.types.aggregation import DEFAULT_AGGREGATION
from p2p_aios.types.learning import Reason
from testnet.lab.bench import Measured, TrainWork
from testnet.lab.bench.learning.sites import (
    LABELS,
    RUNS,
    SiteTables,
    load_sites,
    mean_of_runs,
    report_missing_rivals,
    score_rivals,
    score_unseen,
)
from testnet.lab.bench.learning.train_tables import (
    BenchTable,
    load_work,
    onnx_agreement,
    score_baseline,
    score_model,
)
from testnet.lab.bench.learning.train_update import CONTRIBUTORS, measure_update
from testnet.trials.request import TrainingRequest
from testnet.trials.training import train_blocking


def measure(data: Path, report: Callable[[str], None], work: Sequence[str] = ()) -> Measured:
    """data: has a folder for each table. work: names from `TrainWork`; default: all.

    Raises as `load_work` and `train_blocking`.
    """
    report_missing_rivals(report)
    figures: dict[str, float] = {}
    peers: dict[str, float] = {}
    for name in dict.fromkeys(map(TrainWork, work or TrainWork)):
        if name is TrainWork.UPDATE:
            own, others = measure_update(data / "mnist")
        elif name in LABELS:
            if not work and not (data / "sites").is_dir():
                report(f"{name}: left out, because it needs the folder sites")
                continue
            own, others = _measure_sites(load_sites(data / "sites" / name, TEST_SHARE))
        elif name is not TrainWork.CNN:
            own, others = _measure_table(load_work(name, data))
        elif find_spec("torch"):
            own, others = _measure_cnn(data / "mnist")
        else:
            report("cnn: left out, because it needs the extra `torch`")
            continue
        report(f"{name}: {', '.join(f'{key} {value:.4g}' for key, value in own.items())}")
        prefix = name.replace("-", "_")
        figures |= {f"{prefix}_{key}": value for key, value in own.items()}
        peers |= {key.replace("_", f"_{prefix}_", 1): value for key, value in others.items()}
    return figures, peers


def blamed_percent(news: Sequence[ProgressEvent]) -> float:
    """Share of all updates that were called harmful or left out."""
    rounds = [step.figures for step in news if step.event == "round"]
    reasons = Counter(seat["reason"] for figures in rounds for seat in figures["seats"])
    return 100 * (reasons["harmful"] + reasons["left_out"]) / reasons.total()


def _measure_table(table: BenchTable) -> Measured:
    news: list[ProgressEvent] = []
    with TemporaryDirectory(prefix="aios-bench-") as scratch:
        folder = Path(scratch) / "model"
        request = TrainingRequest(
            (table.given,), table.label, table.wishes, contributors=CONTRIBUTORS, out=folder
        )
        began = time.monotonic()
        train_blocking(request, news.append)
        seconds = time.monotonic() - began
        model = load_model(folder)
        figures = score_model(model, table.unseen) | {
            "time_s": seconds,
            "rounds": sum(step.event == "round" for step in news),
            "blamed_percent": blamed_percent(news),
        }
        if find_spec("onnxruntime"):
            figures["onnx_agrees_percent"] = onnx_agreement(folder, table.unseen)
    return figures, score_baseline(model.features, table)


def _measure_sites(tables: SiteTables) -> Measured:
    """With the protection and the rule of `aios learn new`, as between organisations."""
    rule = DEFAULT_AGGREGATION.rule.name.lower()
    # The sites are measured as they were published, also where their codes differ.
    wishes = TaskWishes(protection="default", aggregation=rule, accept="*")
    request, runs = TrainingRequest(tables.sites, tables.label, wishes, test=tables.public), []
    for _ in range(RUNS):
        news: list[ProgressEvent] = []
        model = train_blocking(request, news.append)
        seats = (seat for step in news if step.event == "round" for seat in step.figures["seats"])
        paid = {seat["contributor"] for seat in seats if seat["reason"] == Reason.EARNED.code}
        scores = score_unseen(model.features, model.family.spec, model.parameters, tables)
        runs.append(scores | {"sites_paid_percent": 100 * len(paid) / len(tables.sites)})
    return mean_of_runs(runs), score_rivals(model.features, tables)


def _measure_cnn(mnist: Path) -> Measured:
    from testnet.lab.bench.learning.train_cnn import measure_cnn

    cnn = measure_cnn(mnist)
    return (
        {"accuracy_percent": 100 * cnn.accuracy, "update_ms": 1000 * cnn.update_seconds},
        {
            "torch_accuracy_percent": 100 * cnn.plain_accuracy,
            "torch_update_ms": 1000 * cnn.plain_update_seconds,
        },
    )
