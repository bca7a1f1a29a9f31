"""The kinds of study that this program has, and the only way into their folders.

The folder of a kind is `kinds/NAME`. Each of its modules is imported when it is first needed:

- `options` has `OPTIONS`, a dataclass of what a user can ask (see `compute.studies.options`);
- `algorithm` has `ALGORITHM`, the newest version, with the consent text;
- `superseded`, if there are earlier versions, has them as `VERSIONS`, to verify stored studies;
- `report` has `present(settings, result)`;
- `checks`, if there is one, has `check(study)` (see `compute.studies.own_tables`).
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from compute.studies.options import DeclaredOption, Variant, list_options, spell_flag
from compute.studies.settings import read_settings
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind, SubmitStudy

if TYPE_CHECKING:
    from compute.studies.algorithm import Algorithm


@dataclass(frozen=True, slots=True)
class Kind:
    """What sites and commands must know of a kind without importing it."""

    name: str
    newest: int = 1
    """New studies get this version. Sites serve no other."""
    variant_of: str = ""
    """The kind whose command it shares. Its module `options` then has a `VARIANT`."""
    is_private: bool = False
    """Whether only sums with noise leave a site."""
    runs_app: bool = False
    """Whether an app of the site reads the data. Then no rule for tables holds."""
    is_heavy: bool = False
    """Whether a site calculates for long even with few rows, and so needs a process of its own."""
    is_compiled: bool = False
    """Whether its sites run the loops that `rehearse` compiles."""

    @property
    def versions(self) -> list[StudyKind]:
        return [StudyKind(self.name, version) for version in range(1, self.newest + 1)]

    def module(self, part: str) -> str:
        return f"compute.studies.kinds.{self.name.replace('-', '_')}.{part}"

    def load(self, part: str) -> Any:
        return import_module(self.module(part))

    def rehearse(self, settings: Any) -> None:
        """Fill Numba's cache, with the module `rehearsal` of the kind that has the command."""
        if self.is_compiled:
            find_kind(self.variant_of or self.name).load("rehearsal").rehearse_training(settings)

    @property
    def options(self) -> dict[str, DeclaredOption]:
        return list_options(self.load("options").OPTIONS)

    @property
    def variants(self) -> list["Kind"]:
        return [kind for kind in KINDS if kind.variant_of == self.name]

    @property
    def command_options(self) -> dict[str, DeclaredOption]:
        """Its own options, and those that its variants add."""
        options = self.options
        for variant in self.variants:
            for name, option in variant.options.items():
                options.setdefault(name, option._replace(is_required=False))
        return options

    def choose_variant(self, given: Mapping[str, Any]) -> "Kind":
        """Find the last variant that these options ask for, or else take this kind.

        Raises Invalid(`wish_malformed`) for an option of another one.
        """
        remaining = [self, *self.variants]
        while (kind := remaining.pop()) is not self:
            variant: Variant = kind.load("options").VARIANT
            if variant.is_chosen(given):
                _refuse(given.keys() - kind.options, f"cannot be combined with {variant.title}")
                return kind
            others = {name for other in remaining for name in other.options}
            _refuse((given.keys() & kind.options) - others, variant.unless_chosen)
        return self


KINDS: Final = [
    Kind("describe", newest=5),
    Kind("regress", newest=5),
    Kind("survival", newest=5),
    Kind("score", newest=5),
    Kind("train", newest=5, is_compiled=True),
    Kind("train-private", newest=4, variant_of="train", is_private=True, is_compiled=True),
    Kind("train-head", newest=5, variant_of="train", is_heavy=True, is_compiled=True),
    Kind("fedavg", newest=5, variant_of="train", is_heavy=True),
    Kind("flower", newest=4, runs_app=True, is_heavy=True),
]


def find_kind(name: str, version: int = 1) -> Kind:
    """Raises Invalid(`unknown_study_kind`)."""
    for kind in KINDS:
        if kind.name == name and 1 <= version <= kind.newest:
            return kind
    why = f"this program lacks version {version} of the algorithm {name!r}; update it"
    raise Invalid("unknown_study_kind", why)


def find_algorithm(kind: StudyKind) -> "Algorithm[Any]":
    """A superseded version can only read its settings, and repeat its steps from stored totals.

    Raises as `find_kind`.
    """
    found = find_kind(kind.name, kind.version)
    algorithm: Algorithm[Any] = found.load("algorithm").ALGORITHM
    if kind.version < found.newest:
        algorithm = replace(found.load("superseded").VERSIONS[kind.version], kind=kind)
    return algorithm


def is_superseded(kind: StudyKind) -> bool:
    """Whether this program has a later version. Raises as `find_kind`."""
    return kind.version < find_kind(kind.name).newest


def read_asked(spec: SubmitStudy) -> Any:
    """Read the settings of a study. Raises Invalid: `unknown_study_kind`, `study_malformed`."""
    return read_settings(find_algorithm(spec.kind).settings, spec.settings)


def _refuse(names: set[str], why: str) -> None:
    if names:
        raise Invalid("wish_malformed", f"{spell_flag(min(names))} {why}")
