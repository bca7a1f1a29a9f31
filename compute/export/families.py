"""A `ModelFamily` for saved models, which keeps what its user has allowed."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from compute.exact.layout import GraphNodes, NamedShape
from compute.exact.quantize import Int32s
from compute.models.family import ModelFamily, family_of
from compute.models.permission import allowing
from compute.models.pytorch.state import ModuleRecipe
from compute.models.recipe import decode_recipe
from p2p_aios.types.model import ModelSpec


@dataclass(frozen=True, slots=True)
class AllowedFamily:
    """A loaded model outlives every `allowing`. So each call opens one of its own."""

    spec: ModelSpec
    modules: frozenset[str] = frozenset()
    """Import paths of the code that the user allows to run."""
    documents: tuple[bytes, ...] = field(default=(), repr=False)
    """The recipe, if the model has one."""

    @property
    def recipe(self) -> ModuleRecipe | None:
        """Raises Invalid as `decode_recipe`."""
        return decode_recipe(self.documents[0]) if self.documents else None

    @property
    def title(self) -> str:
        with self._opened() as family:
            return family.title

    def tensors(self) -> tuple[NamedShape, ...]:
        with self._opened() as family:
            return family.tensors()

    def outputs(self, parameters: Int32s, x: Int32s) -> Int32s:
        with self._opened() as family:
            return family.outputs(parameters, x)

    def add_outputs(self, graph: GraphNodes, parameters: Int32s, x: str) -> str | None:
        with self._opened() as family:
            return family.add_outputs(graph, parameters, x)

    @contextmanager
    def _opened(self) -> Iterator[ModelFamily]:
        with allowing(self.modules, self.documents):
            yield family_of(self.spec)
