"""What the contributors of a trial learn: handwritten digits, or the texts of a user's table."""

from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

import numpy as np

from compute.exact.quantize import Int32s, dequantize
from compute.exact.shard import make_shard, read_shard
from compute.models.evaluate import evaluate_all
from compute.models.local_data import LocalData
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.errors import Invalid
from p2p_aios.types.model import ModelSpec, Objective, TrainingPlan, count_classes
from p2p_aios.units import Cid
from testnet.data.digits import load_digits_split
from testnet.folder.digits import MODEL, UPDATE_LIMIT
from testnet.lab.attack.trial import Trial

PANEL_ROWS: Final = 240
PLAN: Final = TrainingPlan(epochs=2, batch=32, learning_rate=200_000_000)
"""Few and large steps. They take half as long as those of the demo, with equal accuracy."""


@dataclass(frozen=True, slots=True)
class TrialSubject:
    train: LocalData
    """Divided among the contributors."""
    panel: LocalData
    """The test rows of the task. The panel uses them, and some attackers have them."""
    unseen: LocalData
    """For the accuracy of a trial. No contributor and no panel member uses them. A panel leaves out
    updates that harm the model on its own rows. So the model fits these a little too well."""
    model: ModelSpec = MODEL
    plan: TrainingPlan = PLAN
    dp_sgd: DpSgd | None = None
    update_limit: int = UPDATE_LIMIT
    features: Cid | None = None
    documents: tuple[bytes, ...] = ()
    """Use the model inside `allowing`, with these."""

    def accuracy_of(self, model: Int32s) -> float:
        """Share of the unseen rows with the right class, 0 to 1."""
        ((score,),) = evaluate_all(self.model, [model], [make_shard(self.unseen.x, self.unseen.y)])
        return score.correct / score.rows


def subject_of(trial: Trial) -> TrialSubject:
    """Only the first call in a process reads the rows. Raises as `plan_task`."""
    if not trial.base:
        return digits()
    return _texts(trial.table, trial.test, trial.label, trial.text, trial.base, trial.honest)


@cache
def digits() -> TrialSubject:
    known, unseen = load_digits_split()
    train, panel = known.select(slice(PANEL_ROWS, None)), known.select(slice(PANEL_ROWS))
    return TrialSubject(train, panel, unseen, dp_sgd=DpSgd())


@cache
def _texts(table: str, test: str, label: str, text: str, base: str, honest: int) -> TrialSubject:
    """As `aios testnet train` would plan it, without protection."""
    from compute.features.api import transform_labelled
    from compute.planning.api import TaskWishes
    from compute.planning.split import hold_back, locating
    from compute.planning.steps import plan_task
    from p2p_aios.tables.reader import load_table

    loaded = load_table(Path(table))
    sample, held = (loaded, load_table(Path(test))) if test else hold_back(loaded, label)
    wishes = TaskWishes(base=base, text=text or None, protection="none")
    planned = plan_task(sample, held, label, [max(1, sample.table.num_rows // honest)], wishes)
    task, (_, shard, *documents) = planned.task, planned.uploads
    if task.model.objective is not Objective.CLASSIFICATION:
        raise Invalid("label_unfit", "the attacks need an encoder, and a label with classes")
    with locating(sample) as cells:
        train, tested = (transform_labelled(planned.features, t) for t in (cells, held.table))
    panel = read_shard(shard, task.model.layers[0], count_classes(task.model))
    x = dequantize(panel.features)
    public = {row.tobytes() for row in x}
    is_unseen = np.array([row.tobytes() not in public for row in tested.x])
    if not is_unseen.any():
        raise Invalid("too_few_rows", f"the attacks need more than {len(x)} different test rows")
    return TrialSubject(
        LocalData(train.x, train.y),
        LocalData(x, panel.labels),
        LocalData(tested.x, tested.y).select(is_unseen),
        task.model,
        task.plan,
        update_limit=task.update_limit,
        features=task.features,
        documents=tuple(documents),
    )
