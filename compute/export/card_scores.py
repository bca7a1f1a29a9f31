"""What a model card says about the test rows, and its metadata for the Hugging Face Hub."""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Final

from compute.export.descriptions import metrics_of, short_name
from compute.export.evaluation import RowCounts, classes_of, positive_place
from compute.export.manifest import CALIBRATION_FILE
from compute.export.markup import plain, quoted, sentence, table
from compute.export.metric_titles import metric_titles
from compute.export.review import ModelReview, share_interval
from compute.features.document import FeaturesDocument, NumberLabel

CLASSES_SHOWN: Final = 12
"""With more classes, the card lists the weakest ones, and the most frequent mistakes."""
_COUNTED: Final = (
    "Baselines and counts come from the test rows (`report.json`), and the chain does not record "
    "them."
)
_INTERVALS: Final = (
    "The 95 % intervals assume independent rows, and do not allow for the choice of the best round."
)


def write_metadata(review: ModelReview, own: Mapping[str, str], has_onnx: bool) -> str:
    """The YAML block with which a card begins. own: what the family says."""
    manifest, features = review.manifest, review.features
    kind = "regression" if isinstance(features.label, NumberLabel) else "classification"
    pipeline, library = own.get("pipeline_tag", f"tabular-{kind}"), "onnx" if has_onnx else "aios"
    tags = "aios" + (", federated-learning" if manifest.task is not None else "")
    entries = {"library_name": library, "pipeline_tag": pipeline, "tags": f"[{tags}]", **own}
    lines = [f"{key}: {value}" for key, value in entries.items()]
    if values := metrics_of(manifest.best):
        lines += [
            "model-index:",
            f"- name: {quoted(short_name(manifest.record) if manifest.record else 'model')}",
            "  results:",
            f"  - task: {{type: {pipeline}}}",
            "    dataset: {type: aios-test-rows, name: The test rows of its task}",
            "    metrics:",
        ]
        for name, title in metric_titles(values, features).items():
            entry = f"type: {quoted(name)}, name: {quoted(title)}, value: {values[name]:.6f}"
            lines.append(f"    - {{{entry}}}")
    return "\n".join(["---", *lines, "---", "", ""])


def write_scores(review: ModelReview) -> Iterator[str]:
    """Paragraphs."""
    counts, classes = review.counts, classes_of(review.features)
    yield "\n".join(f"- {sentence(plain(line))}." for line in review.score_lines())
    if counts is None:
        yield "The test rows were not counted again for this card."
        return
    yield f"{_COUNTED}\n{_INTERVALS}" if review.has_intervals else _COUNTED
    if classes:
        yield from _write_classes(counts, [*map(plain, classes)], review.has_intervals)
    if counts.calibration:
        yield "### Calibration"
        yield "Each point stands for rows with similar predictions. It should be on the line."
        yield f"![Predicted against observed values]({CALIBRATION_FILE})"


def describe_decision(features: FeaturesDocument) -> str:
    """Sentences that follow that about the label. Empty unless the model is a classifier."""
    classes, place, rule = classes_of(features), positive_place(features), features.decision
    named = "" if place is None else f" The positive class is '{plain(classes[place])}'."
    if rule is not None and rule.threshold is not None:
        return f"{named} The model predicts it from a probability of {rule.threshold} on."
    return f"{named} The model predicts the likeliest class." if classes else ""


def _write_classes(counts: RowCounts, names: list[str], has_intervals: bool) -> Iterator[str]:
    cells = Counter({(cell.true, cell.predicted): cell.rows for cell in counts.confusion})
    real, shown, is_whole = counts.classes, list(range(len(names))), len(names) <= CLASSES_SHOWN
    yield "### Classes"
    if not is_whole:
        present = [k for k in shown if real[k]]
        shown = sorted(present, key=lambda k: (cells[k, k] / real[k], -real[k]))[:CLASSES_SHOWN]
        chosen = "lowest recall" if cells else "most rows"
        yield f"The test rows have {len(present)} of {len(names)} classes. These have the {chosen}:"
    rows = [["class", "test rows", "share", "recall", "precision"]]
    for k in shown:
        said = sum(count for (_, predicted), count in cells.items() if predicted == k)
        rates = (_share(cells[k, k], whole, has_intervals) for whole in (real[k], said))
        rows.append([names[k], f"{real[k]:,}", f"{100 * real[k] / sum(real):.1f} %", *rates])
    yield table([row if cells else row[:3] for row in rows])
    if cells and is_whole:
        yield "### Confusion matrix"
        matrix = ([names[true], *(f"{cells[true, k]:,}" for k in shown)] for true in shown)
        yield table([["true class", *(f"predicted {name}" for name in names)], *matrix])
    elif wrong := [[names[a], names[b], f"{n:,}"] for (a, b), n in cells.most_common() if a != b]:
        yield "### The most frequent confusions"
        yield table([["true class", "predicted", "test rows"], *wrong[:CLASSES_SHOWN]])


def _share(hits: int, rows: int, has_interval: bool) -> str:
    if (ends := share_interval(hits, rows)) is None:
        return "unknown"
    interval = f" ({ends[0]:.3f}–{ends[1]:.3f})" if has_interval else ""
    return f"{hits / rows:.3f}{interval}"
