"""How a family trains and predicts: `ModelFamily`. `registry` names its other parts."""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from typing import Protocol, runtime_checkable

import numpy as np
import numpy.typing as npt

from compute.exact.forward import TrailWatch, score_rows
from compute.exact.layout import GraphNodes, NamedShape
from compute.exact.quantize import Float32s, Float64s, Int32s
from compute.exact.shard import Shard
from compute.models.local_data import Labels, LocalData
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.errors import Invalid
from p2p_aios.types.learning import Score
from p2p_aios.types.model import ModelSpec, TrainingPlan
from p2p_aios.types.workload import evaluation_work


class ModelFamily(ABC):
    """The code for one `ModelSpec`. Open it and use it inside `permission.allowing`.

    Parameters are the flat vector that the chain knows: int32 with 24 fractional bits,
    (count_parameters(spec),). A family that runs code of others raises Invalid:
    `module_not_allowed`, `torch_missing`, `module_broken`, `module_misfit`.
    """

    spec: ModelSpec

    @property
    @abstractmethod
    def title(self) -> str:
        """The model in a few words."""

    def check_allowed(self) -> None:  # noqa: B027
        """Refuse a model whose code may not run here, without running any."""

    def check_protectable(self) -> None:
        """Refuse what would make `train` with DP-SGD fail here, whatever the rows are."""
        raise Invalid("protection_impossible", "this model needs the protection none")

    def row_work(self) -> int:
        """Multiplications for scoring one row. The price of a round rests on it."""
        terms = self.spec.recipe
        return evaluation_work(self.spec, rows=1) if terms is None else terms.row_work

    @abstractmethod
    def initial(self, seed: bytes) -> Int32s:
        """Parameters with which a training can begin."""

    @abstractmethod
    def train(
        self,
        plan: TrainingPlan,
        base: Int32s,
        data: Sequence[LocalData],
        seeds: Sequence[bytes],
        dp_sgd: DpSgd | None,
    ) -> Float32s:
        """One trained model for each of `data`, as real numbers: (len(data), parameters).

        The data fit the model, and have equally many rows. Only simulations bring more than one.
        The rate of `plan` is that of this round. Calls `check_overtime` between its steps.
        """

    def signals(self, parameters: Int32s, x: Float32s, y: Labels) -> list[Float32s]:  # noqa: ARG002
        """∂L/∂z of each layer whose units it knows, (rows, units), for `exposure.check_base`."""
        return []

    def paid_rows(self, shard: Shard) -> Shard:
        """The rows whose work the task has paid for: all, unless rows differ in their work."""
        return shard

    def score(
        self, models: Iterable[Int32s], shards: Sequence[Shard], watch: TrailWatch | None
    ) -> list[tuple[Score, ...]]:
        """For each model, its scores on all shards. `watch` gets the outputs, for audits."""
        return [tuple(self._score(model, shard, watch) for shard in shards) for model in models]

    @abstractmethod
    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """A logit for each class, or the one scaled number of a regression.

        x: (rows, inputs), at least one row; result: (rows, outputs); 24 fractional bits.
        """

    @abstractmethod
    def tensors(self) -> tuple[NamedShape, ...]:
        """How the parameters are divided, in their order."""

    def descended(self) -> bool | npt.NDArray[np.bool_]:
        """Which parameters follow a gradient. The others are statistics of the rows."""
        return True

    def vanishing_tensors(self, parameters: Int32s) -> list[str]:  # noqa: ARG002
        """The names of those whose scale the user's code sets too small for fixed point."""
        return []

    def add_outputs(self, graph: GraphNodes, parameters: Int32s, x: str) -> str | None:  # noqa: ARG002
        """`outputs` in float32, as nodes of an ONNX graph. None if the family has no graph."""
        return None

    def _score(self, parameters: Int32s, shard: Shard, watch: TrailWatch | None) -> Score:
        outputs = self._scored_outputs(parameters, shard.features)
        if watch is not None:
            watch(outputs[None])
        losses, hits = score_rows(self.spec.objective, outputs, shard.labels)
        return Score(int(losses.sum()), int(hits.sum()), len(shard.labels))

    def _scored_outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        return self.outputs(parameters, x)


@runtime_checkable
class GradientFamily(Protocol):
    """An exact family that can also learn in masked rounds with a guarantee."""

    def sum_gradients(
        self, plan: TrainingPlan, base: Int32s, data: LocalData, clip: float
    ) -> Float64s:
        """The sum over the rows of gradient / max(clip, norm of the gradient): (parameters,).

        No row may change the term of another, or cause an error. Calls `check_overtime`.
        """
