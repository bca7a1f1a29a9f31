"""What the file of an architecture declares."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from compute.exact.architectures.settings import Settings
from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.plan import Plan

_LLAMA_DEFAULTS: Final = {
    "vocab_size": 32000,
    "hidden_size": 4096,
    "intermediate_size": 11008,
    "num_hidden_layers": 32,
    "num_attention_heads": 32,
    "max_position_embeddings": 2048,
    "rms_norm_eps": 1e-6,
}


@dataclass(frozen=True, kw_only=True, eq=False)
class Design:
    name: str
    """As GGUF names the architecture."""
    model_types: tuple[str, ...]
    """As transformers does. A model that also reads images has its decoder in `text_config`."""
    read: Callable[[Settings], Architecture]
    """It refuses by name what would change the calculation, and is not built."""
    build: Callable[[Plan], None]
    defaults: Mapping[str, object] = field(default_factory=dict)
    """Those of transformers for config.json, where they differ from Llama's."""
    gguf_names: Mapping[str, str] = field(default_factory=dict)
    """What GGUF calls a layer's tensors, where that differs from the other architectures."""
    renamed: Mapping[str, str] = field(default_factory=dict)
    """Patterns in the tensors' names of safetensors files, and what the plan has for each."""
    unused: Callable[[Architecture], Iterable[str]] = lambda _: ()
    """Lists how the names of tensors begin that a GGUF file may have beyond those of the plan."""
    has_paired_rows: bool = False
    """Whether GGUF files order the rows of queries and keys so that each pair is adjacent."""
    has_centered_gains: bool = False
    """Whether safetensors files store the gains of norms less 1."""
    ignores_own_code: bool = False
    """Whether its config.json may name code (`auto_map`) that transformers has long replaced."""
    is_proven: bool = False
    """Whether it has run with published weights, and not only with random ones."""
    is_released: bool = False
    """Whether AIOS 0.14 ran it for all operators. That stays so, also if it is not proven."""
    is_trainable: bool = False
    """Whether it can be fine-tuned."""

    @property
    def needs_naming(self) -> bool:
        """Whether a worker or validator runs only those of its models that the operator names.

        Its arithmetic is permanent, and may hold a fault that random weights do not show.
        """
        return not (self.is_proven or self.is_released)

    def read_sizes(self, settings: Settings) -> Architecture:
        """Raises Invalid: `pretrained_malformed`, `pretrained_unsupported`."""
        if not settings.is_gguf:
            settings = settings.with_defaults(self.defaults)
            absent = {key: own for key, own in _LLAMA_DEFAULTS.items() if settings.get(key) is None}
            settings = settings.overridden(**absent)
        sizes = self.read(settings)
        return replace(sizes, variant="" if self.name == "llama" else self.name)

    def make_plan(self, sizes: Architecture) -> Plan:
        """Raises Invalid(`pretrained_unsupported`)."""
        plan = Plan(sizes, 1.0 if self.has_centered_gains and not sizes.is_gguf else 0.0)
        self.build(plan)
        return plan
