"""The work and the memory that a learning round needs from each member of its panel.

The ledger uses these figures for the price of a round. Nodes use them to refuse blobs that are too
large, and panels to refuse evaluations that take too long. So all must get the same results.
"""

from typing import Final

from p2p_aios.errors import Invalid
from p2p_aios.types.aggregation import Aggregation, Preparation
from p2p_aios.types.fairness import FairnessTerms, columns_of
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import (
    PARAMETER_BYTES,
    ModelSpec,
    count_parameters,
    is_exact,
    is_opaque,
    pretrained_of,
)

EVALUATION_WORK_MAX: Final = 1 << 34
"""Largest number of steps in one evaluation. They take about half a minute."""
ROUND_BYTES_MAX: Final = 1 << 30
"""Largest size of the blobs of one round. They take only a part of a panel member's blob store."""
HEADER_BYTES: Final = 4096
"""Number of bytes that a blob may have in addition to its parameters or rows."""
VALUATION_WORK_MAX: Final = 1 << 34
"""Largest number of steps for valuing the updates of a round. A round with more seats, or a larger
model, is valued on fewer rows."""
AUDIT_CELLS_MAX: Final = 1 << 26
"""Largest number of inputs, or of outputs, for all rows of a fairness audit."""
ORDER_PAIRS: Final = 2
"""Number of random orders in which the updates of a round are valued, each with its reverse."""
SCREENINGS: Final = 2
"""Number of times that a screened round looks for harmful updates."""
EARLIER_MODELS_MAX: Final = 66
"""Largest number of models with which a new one is compared: those of `compared_rounds`, and the
best one."""
TRANSFORMER_SPEED: Final = 32
"""So many multiplications of a transformer are one step: they are large products of floats."""
TRANSFORMER_WORK_MAX: Final = 1 << 38
"""`EVALUATION_WORK_MAX` of a transformer, with its frozen layers. Only validators that have
accepted its base do this work."""
TRANSFORMER_OUTPUTS_MAX: Final = 1 << 24
"""For all test rows. They are in memory together."""
_COMBINING_WORK: Final = 128
"""Work for each parameter of each update when a rule combines them, in multiplications."""
_ACTIVATION_WORK: Final = 16
"""Work for an activation and its part of the loss, in multiplications."""
_MODULE_WORK: Final = 64
"""How often a PyTorch module uses a parameter for a row. Convolutions use it at many places."""
_MITIGATION_WORK: Final = 1 << 19
"""With a mitigation, models are scored one by one. Each costs this, however few the rows are."""
_KEY_WORK: Final = 1 << 16
"""To agree on the key of a mask. Each parameter of the mask then costs one multiplication."""
_TEXT_WORK: Final = 8
"""A byte of audit rows costs as much as so many others, because its text is normalised."""
BYTE_WORK: Final = 128
"""Work to fetch a byte, read it, and store it for a challenge window, in multiplications of an
evaluation."""


def evaluation_work(model: ModelSpec, rows: int) -> int:
    """Work to evaluate a model on this number of rows, in multiplications."""
    if model.recipe is not None:
        speed = 1 if model.recipe.pretrained is None else TRANSFORMER_SPEED
        return rows * -(-model.recipe.row_work // speed)
    if is_opaque(model):
        return rows * _MODULE_WORK * model.size
    return rows * (count_parameters(model) + _ACTIVATION_WORK * sum(model.layers[1:]))


def frozen_work(model: ModelSpec, rows: int) -> int:
    """Work for the layers that training does not change. It is done once in a round."""
    return 0 if model.recipe is None else rows * model.recipe.frozen_work // TRANSFORMER_SPEED


def order_pairs(model: ModelSpec) -> int:
    return ORDER_PAIRS if pretrained_of(model) is None else 1


def screenings(model: ModelSpec) -> int:
    return SCREENINGS if pretrained_of(model) is None else 1


def compared_rounds(number: int) -> tuple[int, ...]:
    """Rounds whose base models are needed to value the updates of this round, newest first.

    The first is the round itself. The distances grow with the age: two for each power of 2. So a
    node needs to keep only a few models: each one that a round needs is new, or the round before it
    has needed it too.
    """
    found = {0}
    for power in range(number.bit_length()):
        last = number >> power << power
        found |= {last, max(0, last - (1 << power))}
    return tuple(sorted(found, reverse=True))


def valued_rows(model: ModelSpec, rows: int, updates: int) -> int:
    """Number of test rows on which this number of updates is valued."""
    row_work = _valuation_row_work(model, updates)
    if pretrained_of(model) is not None:  # its screening is too much work to leave out here
        row_work += evaluation_work(model, updates + screening_choices(model, updates))
    return max(1, min(rows, VALUATION_WORK_MAX // row_work))


def valuation_work(model: ModelSpec, rows: int, updates: int) -> int:
    """Work to value this number of updates, in multiplications of an evaluation.

    Products of long vectors take about an eighth of the time for each multiplication.
    """
    comparisons = updates * (updates + EARLIER_MODELS_MAX) * count_parameters(model) // 2
    return valued_rows(model, rows, updates) * _valuation_row_work(model, updates) + comparisons


def is_screened(aggregation: Aggregation, model: ModelSpec) -> bool:
    """Whether harmful updates are left out.

    If scores that differ between machines decided which updates count, the
    members of a panel could get different models.
    """
    return Preparation.SCREENING in aggregation.preparations and is_exact(model)


def screening_choices(model: ModelSpec, updates: int) -> int:
    """Number of ways to leave out harmful updates that are tried. At least 1, and fewer if the
    updates are so large that combining them takes long."""
    affordable = VALUATION_WORK_MAX // _combining_work(model, updates)
    return max(1, min(updates.bit_length() + 1, affordable))


def screening_work(model: ModelSpec, rows: int, updates: int) -> int:
    """Work to find harmful updates, in multiplications of an evaluation.

    It scores the model without each update. Then it combines the others again, for 1, 2, 4, ... of
    them, and scores the results.
    """
    choices = screening_choices(model, updates)
    scoring = valued_rows(model, rows, updates) * evaluation_work(model, updates + choices + 2)
    return screenings(model) * (scoring + (choices + 1) * _combining_work(model, updates))


def update_bytes_max(model: ModelSpec) -> int:
    """Largest update or base model that a panel accepts, in bytes.

    A larger blob counts as unavailable, so that no contributor can fill the blob store. The limit
    must be the same on every node.
    """
    return PARAMETER_BYTES * count_parameters(model) + HEADER_BYTES


def shard_bytes_max(model: ModelSpec, rows: int, terms: FairnessTerms | None = None) -> int:
    """Largest test shard with this number of rows and these sensitive columns, in bytes."""
    return rows * row_bytes(model, len(columns_of(terms))) + HEADER_BYTES


def row_bytes(model: ModelSpec, sensitive: int = 0) -> int:
    """A test row has features, a label, and a group for each sensitive column."""
    return PARAMETER_BYTES * (model.layers[0] + 1) + sensitive


def round_bytes(task: SubmitTask) -> int:
    """Size of all blobs of a round: base model, aggregate, updates and test shard."""
    blobs = (task.seats + 2) * update_bytes_max(task.model)
    return blobs + shard_bytes_max(task.model, task.test_rows, task.fairness)


def inspection_work(task: SubmitTask) -> int:
    """Work of a panel member for reading the updates of one round, in multiplications."""
    return BYTE_WORK * task.seats * update_bytes_max(task.model)


def round_work(task: SubmitTask) -> int:
    """Work of a panel member for one round, in multiplications."""
    updates = task.seats if task.masking is None else task.masking.groups
    valuation = valuation_work(task.model, task.test_rows, updates) + _unmasking_work(task)
    if is_screened(task.aggregation, task.model):
        valuation += screening_work(task.model, task.test_rows, updates)
    if task.plan.mitigation is not None:
        valuation += _valued_models(task.model, updates) * _MITIGATION_WORK
    # The decisions in the groups take a second pass.
    scoring = evaluation_work(task.model, task.test_rows) * (1 if task.fairness is None else 2)
    scoring += frozen_work(task.model, task.test_rows)
    return scoring + valuation + BYTE_WORK * round_bytes(task)


def audit_work(model: ModelSpec, rows: int, size: int) -> int:
    """Work of a validator for a fairness audit. size: of the audit rows, in bytes."""
    read = _TEXT_WORK * size + rows * row_bytes(model) + update_bytes_max(model)
    return evaluation_work(model, rows) + BYTE_WORK * read


def check_audit_work(model: ModelSpec, rows: int) -> None:
    """Raises Invalid(`evaluation_too_large`)."""
    if rows * max(model.layers[0], model.layers[-1]) > AUDIT_CELLS_MAX or (
        evaluation_work(model, rows) > EVALUATION_WORK_MAX
    ):
        raise Invalid(
            "evaluation_too_large",
            f"{rows} audit rows are too much work for validators with a model of this size",
        )


def check_workload(task: SubmitTask) -> None:
    """Raises Invalid: `evaluation_too_large`, `round_too_large`."""
    check_evaluation(task.model, task.test_rows)
    held = round_bytes(task)
    if held > ROUND_BYTES_MAX:
        raise Invalid(
            "round_too_large",
            f"a round with {task.seats} seats needs {held} bytes on every validator, but at most "
            f"{ROUND_BYTES_MAX} are allowed; use fewer seats or a smaller model",
        )


def check_evaluation(model: ModelSpec, rows: int) -> None:
    """Raises Invalid(`evaluation_too_large`)."""
    most = EVALUATION_WORK_MAX if pretrained_of(model) is None else TRANSFORMER_WORK_MAX
    is_wide = pretrained_of(model) is not None and rows * model.layers[-1] > TRANSFORMER_OUTPUTS_MAX
    if is_wide or evaluation_work(model, rows) + frozen_work(model, rows) > most:
        raise Invalid(
            "evaluation_too_large",
            f"{rows} rows and {count_parameters(model)} parameters are too much work for a panel; "
            "use a smaller test shard",
        )


def _unmasking_work(task: SubmitTask) -> int:
    """A mask for each update, and one for each pair of which one member has dropped out."""
    if (masking := task.masking) is None:
        return 0
    size = -(-task.seats // masking.groups)
    stayed = max(masking.threshold, size // 2)
    masks = task.seats + masking.groups * stayed * (size - stayed)
    return masks * (count_parameters(task.model) + _KEY_WORK)


def _combining_work(model: ModelSpec, updates: int) -> int:
    return updates * count_parameters(model) * _COMBINING_WORK


def _valuation_row_work(model: ModelSpec, updates: int) -> int:
    return _valued_models(model, updates) * evaluation_work(model, rows=1)


def _valued_models(model: ModelSpec, updates: int) -> int:
    """Each order adds one update after the other, and scores every model on the way. A transformer
    is compared only with the base of the round, and with the best earlier model."""
    earlier = EARLIER_MODELS_MAX if pretrained_of(model) is None else 2
    return 2 * order_pairs(model) * updates + earlier
