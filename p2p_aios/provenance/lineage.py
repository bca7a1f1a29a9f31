"""The lineage of a dataset: the records from which it follows, as text or as a picture."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.compute.trainings.lineage import TrainingWithModel
from p2p_aios.ledger.compute.trainings.records import TrainingStatus
from p2p_aios.ledger.datasets.records import DatasetRecord
from p2p_aios.system.pictures import encode_figure
from p2p_aios.system.terminal import escape
from p2p_aios.types.datasets import DatasetId

MODELS_DRAWN_MAX: Final = 16
_COLUMN: Final = 3.0
"""Width of a column of the picture in inches."""
_ROW: Final = 0.9
_BOX: Final = {"boxstyle": "round,pad=0.5", "facecolor": "#eef3fb", "edgecolor": "#3465a4"}


def write_lineage(records: Sequence[DatasetRecord], names: Mapping[DatasetId, str]) -> list[str]:
    """A line for each record, below the one that was made from it. The first record is the newest.

    A record that follows from several ones is described once, and only named after that.
    """
    known = {record.id: record for record in records}
    shown: set[DatasetId] = set()

    def lines(id: DatasetId, depth: int, why: str) -> Iterator[str]:
        title = f"{'  ' * depth}{why}{names.get(id, '?')}  {id.hex()[:16]}"
        if id in shown or id not in known:
            yield title
            return
        shown.add(id)
        yield title
        record = known[id]
        if record.previous is not None:
            yield from lines(record.previous, depth + 1, "replaces ")
        for source in record.sources:
            yield from lines(source, depth + 1, "made from ")

    return list(lines(records[0].id, 0, ""))


def write_trainings(trainings: Sequence[TrainingWithModel]) -> Iterator[str]:
    """Describe the trainings that name a dataset, each with its model below it."""
    endings = {TrainingStatus.PASSED: "passed", TrainingStatus.REFUNDED: "ended early"}
    for entry in trainings:
        training, model = entry.training, entry.model
        status, owner = endings.get(training.status, "running"), format_address(training.submitter)
        yield f"  named by training {training.id.hex()[:16]} of {owner} ({status})"
        if model is not None:
            yield f"    published as model {model.name}@{model.version}, number {model.number}"


def draw_lineage(
    records: Sequence[DatasetRecord],
    names: Mapping[DatasetId, str],
    file_format: str,
    trainings: Sequence[TrainingWithModel] = (),
) -> bytes:
    """A picture with a box for each record, the newest on the right. file_format: `png`, `svg` or
    `pdf`. trainings: of the first record. Their published models get boxes, too."""
    import matplotlib as mpl
    from matplotlib.figure import Figure

    places, links = _places(records), list(_links(records))
    titles = {id: f"{escape(names.get(id, '?'))}\n{id.hex()[:12]}" for id in places}
    models = [(entry.training.id, entry.model) for entry in trainings if entry.model]
    for row, (id, model) in enumerate(models[:MODELS_DRAWN_MAX]):
        places[id] = places[records[0].id][0] + 1, row
        titles[id] = f"model {model.name}@{model.version}\ntraining {id.hex()[:12]}"
        links.append((id, records[0].id, "solid"))
    columns = 1 + max(column for column, _ in places.values())
    rows = 1 + max(row for _, row in places.values())
    with mpl.rc_context({"svg.fonttype": "none", "svg.hashsalt": "aios", "text.parse_math": False}):
        figure = Figure(figsize=(_COLUMN * columns, _ROW * rows + 0.4))
        axes = figure.subplots()
        axes.set(xlim=(-0.5, columns - 0.5), ylim=(rows - 0.5, -0.5))
        axes.axis("off")
        boxes = {}
        for id, place in places.items():
            boxes[id] = axes.text(
                *place, titles[id], ha="center", va="center", fontsize=9, bbox=_BOX
            )
        for id, earlier, style in links:
            if earlier in boxes:
                ends = {
                    "patchA": boxes[earlier].get_bbox_patch(),
                    "patchB": boxes[id].get_bbox_patch(),
                }
                arrow = {"arrowstyle": "->", "linestyle": style, "color": "#555555", **ends}
                if places[id][0] - places[earlier][0] > 1:
                    arrow["connectionstyle"] = "arc3,rad=-0.3"  # past the boxes between them
                axes.annotate("", xy=places[id], xytext=places[earlier], arrowprops=arrow)
        return encode_figure(figure, file_format, bbox_inches="tight")


def _links(records: Sequence[DatasetRecord]) -> Iterator[tuple[DatasetId, DatasetId, str]]:
    """Each record with one that came before it, and the style of the arrow between them: dashed for
    a former version, solid for a source."""
    for record in records:
        if record.previous is not None:
            yield record.id, record.previous, "dashed"
        for source in record.sources:
            yield record.id, source, "solid"


def _places(records: Sequence[DatasetRecord]) -> dict[DatasetId, tuple[int, int]]:
    """Column and row of each record. A record is left of everything that was made from it."""
    distance = dict.fromkeys((record.id for record in records), 0)
    links = [(id, earlier) for id, earlier, _ in _links(records) if earlier in distance]
    for _ in records:
        for id, earlier in links:
            distance[earlier] = max(distance[earlier], distance[id] + 1)
    most, rows = max(distance.values()), Counter[int]()
    places = {}
    for id, steps in distance.items():
        places[id] = most - steps, rows[steps]
        rows[steps] += 1
    return places
