"""The family of a `LoraRecipe`. It imports torch only to train."""

import threading
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

import numpy as np

from compute.exact.forward import TrailWatch, score_rows
from compute.exact.layout import NamedShape
from compute.exact.quantize import Float32s, Float64s, Int32s, Int64s
from compute.exact.shard import Shard, join_shards
from compute.models import permission
from compute.models.family import ModelFamily
from compute.models.local_data import LocalData
from compute.models.lora.recipe import LoraRecipe
from compute.models.lora.scoring import LoraScorer, count_work
from compute.models.pytorch.running import import_extra, open_device, running, seeded
from compute.models.scaffold import CorrectedSteps
from compute.pretrained.api import Pretrained, find_base
from compute.privacy.dp_sgd import DpSgd
from p2p_aios.system.idle import cache_while_used
from p2p_aios.types.learning import Score
from p2p_aios.types.model import ModelSpec, RecipeTerms, TrainingPlan

if TYPE_CHECKING:
    from compute.models.lora.training import LoraTrainer

RECIPES_KEPT_MAX: Final = 2
"""Each keeps its base in memory."""
_LOADING: Final = threading.Lock()


@dataclass(frozen=True, slots=True)
class LoraFamily(ModelFamily):
    """It also raises as `find_base`, `Pretrained.check_version` and `LoraRecipe.check_fit`."""

    spec: ModelSpec
    recipe: LoraRecipe
    terms: RecipeTerms

    @property
    def title(self) -> str:
        recipe = self.recipe
        last = "layer" if recipe.layers == 1 else f"{recipe.layers} layers"
        parts = [f"LoRA of rank {recipe.rank} on its last {last}"] if recipe.layers else []
        head = [] if recipe.is_chat else ["a head"]
        return f"{recipe.base.title} with {' and '.join(parts + head)}"

    def check_allowed(self) -> None:
        self._open()

    def check_protectable(self) -> None:
        check_trainable(permission.device(), "opacus")

    def initial(self, seed: bytes) -> Int32s:  # noqa: ARG002
        """The pretrained model as it is, and a head that knows nothing."""
        return np.zeros(self.recipe.size, np.int32)

    def train(
        self,
        plan: TrainingPlan,
        base: Int32s,
        data: Sequence[LocalData],
        seeds: Sequence[bytes],
        dp_sgd: DpSgd | None,
    ) -> Float32s:
        check_trainable(permission.device())
        pretrained = self._open()
        with seeded(), running(self.recipe.base.title):
            trainer = _trainer(self.recipe, pretrained, permission.device())
            pairs = zip(data, seeds, strict=True)
            return np.stack([trainer.train(plan, base, own, seed, dp_sgd) for own, seed in pairs])

    def train_corrected(
        self, plan: TrainingPlan, steps: CorrectedSteps, base: Int32s, data: LocalData, seed: bytes
    ) -> Float32s:
        check_trainable(permission.device())
        pretrained = self._open()
        with seeded(), running(self.recipe.base.title):
            trainer = _trainer(self.recipe, pretrained, permission.device())
            return trainer.train_corrected(plan, steps, base, data, seed)

    def sum_gradients(
        self,
        plan: TrainingPlan,  # noqa: ARG002
        base: Int32s,
        data: LocalData,
        clip: float,
    ) -> Float64s:
        self.check_protectable()
        pretrained = self._open()
        with seeded(), running(self.recipe.base.title):
            trainer = _trainer(self.recipe, pretrained, permission.device())
            return trainer.sum_gradients(base, data, clip)

    def score(
        self, models: Iterable[Int32s], shards: Sequence[Shard], watch: TrailWatch | None
    ) -> list[tuple[Score, ...]]:
        """A chat has no outputs to watch."""
        rows, scorer, scores = join_shards(shards), self._scorer(), []
        ends = np.cumsum([len(shard.labels) for shard in shards])[:-1]
        for model in models:
            outputs = scorer.outputs(model, rows.features, is_kept=True)
            if self.recipe.is_chat:
                results = outputs.T.astype(np.int64)
            else:
                if watch is not None:
                    watch(outputs[np.newaxis])
                results = np.stack(score_rows(self.recipe.objective, outputs, rows.labels))
            parts = np.split(results, ends, axis=1)
            scores.append(tuple(Score(int(a.sum()), int(b.sum()), len(a)) for a, b in parts))
        return scores

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        """For a chat, as `LoraScorer.outputs`."""
        return self._scorer().outputs(parameters, x, is_kept=False)

    def tensors(self) -> tuple[NamedShape, ...]:
        return self.recipe.tensors

    def work(self, x: Int32s) -> tuple[Int64s, Int64s]:
        """As `count_work`."""
        return count_work(self.recipe, self._open().architecture, x)

    def paid_rows(self, shard: Shard) -> Shard:
        """As many of the first rows as the task has paid for, if they are longer than it says.

        If that is none, one blank row stands for them.
        """
        rows = len(shard.labels)
        paid = (rows * self.terms.frozen_work, rows * self.terms.row_work)
        pairs = zip(self.work(shard.features), paid, strict=True)
        counts = [np.count_nonzero(np.cumsum(work) <= most) for work, most in pairs]
        if min(counts):
            return shard.select(slice(min(counts)))
        return replace(shard.select(slice(1)), features=np.zeros_like(shard.features[:1]))

    def _open(self) -> Pretrained:
        pretrained = find_base(self.recipe.base, permission.bases())
        pretrained.check_version(self.recipe.arithmetic)
        self.recipe.check_fit(pretrained.architecture)
        return pretrained

    def _scorer(self) -> LoraScorer:
        pretrained = self._open()
        with _LOADING:
            return _scorer(self.recipe, pretrained)


def check_trainable(device: str, *more: str) -> None:
    """Raises Invalid: `torch_missing`, `device_missing`."""
    for package in ("torch", "transformers", "peft", *more):
        import_extra(package, "transformers")
    open_device(device)


_scorer: Final = cache_while_used(RECIPES_KEPT_MAX)(LoraScorer)


@cache_while_used(RECIPES_KEPT_MAX)
def _trainer(recipe: LoraRecipe, pretrained: Pretrained, device: str) -> "LoraTrainer":
    from compute.models.lora.training import LoraTrainer

    return LoraTrainer(recipe, pretrained, device)


def open_model(recipe: LoraRecipe, terms: RecipeTerms) -> LoraFamily:
    spec = recipe.describe(terms.document, terms.row_work, terms.frozen_work)
    return LoraFamily(spec, recipe, terms)
