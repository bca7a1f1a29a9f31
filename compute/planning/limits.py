"""What the chain allows a task, and the time that its rounds need."""

import math
from collections.abc import Sequence
from typing import Final

from compute.exact.shard import ROWS_MAX, SHARD_BYTES_MAX
from compute.features.transform import CELLS_MAX
from p2p_aios.errors import Invalid
from p2p_aios.params import MAINNET
from p2p_aios.types.learning import SubmitTask
from p2p_aios.types.model import PARAMETER_BYTES, ModelSpec, TrainingPlan, is_opaque
from p2p_aios.types.workload import EVALUATION_WORK_MAX, HEADER_BYTES, evaluation_work, round_work

WORK_PER_BLOCK: Final = 1 << 27
"""Multiplications that a slow and busy machine does in the time of a block."""
STEP_WORK: Final = 1 << 19
"""What a step of training costs besides its multiplications."""


def check_rows(rows: Sequence[int], inputs: int) -> None:
    """rows: of each contributor. Raises Invalid: `too_few_rows`, `too_many_rows`,
    `contributors_malformed`."""
    if not 0 < len(rows) <= MAINNET.task_seats_max:
        raise Invalid(
            "contributors_malformed", f"a task has 1 to {MAINNET.task_seats_max} contributors"
        )
    if min(rows) < 1:
        raise Invalid("too_few_rows", "each contributor needs rows")
    if max(rows) * inputs > CELLS_MAX:
        raise Invalid(
            "too_many_rows",
            f"with {inputs:,} inputs, a contributor can have at most {CELLS_MAX // inputs:,} rows, "
            f"not {max(rows):,}; divide them among more contributors, or leave columns out",
        )


def shard_rows_max(model: ModelSpec) -> int:
    """Largest number of public test rows. At least 1: the chain refuses what is larger still."""
    by_size = (SHARD_BYTES_MAX - HEADER_BYTES) // (PARAMETER_BYTES * (model.layers[0] + 1))
    return max(1, min(ROWS_MAX, by_size, EVALUATION_WORK_MAX // evaluation_work(model, 1)))


def commit_blocks(model: ModelSpec, plan: TrainingPlan, rows: int) -> int:
    """Time for training on this number of rows. It costs nothing unless a contributor is silent,
    because the window closes when all have answered."""
    work = plan.epochs * (3 * evaluation_work(model, rows) + STEP_WORK * rows / plan.batch)
    return _window(480 if is_opaque(model) else 120, work)


def attest_blocks(task: SubmitTask) -> int:
    return _window(120 if is_opaque(task.model) else 40, round_work(task))


def _window(least: int, work: float) -> int:
    return min(MAINNET.window_blocks_max, least + 20 * math.ceil(work / WORK_PER_BLOCK / 20))
