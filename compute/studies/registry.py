"""The kinds of study that this program has, and the only way into their folders.

The folder of a kind is `kinds/NAME`. Each of its modules is imported when it is first needed:

- `options` has `OPTIONS`, a dataclass of what a user can ask (see `compute.studies.options`);
- `algorithm` has `ALGORITHM`, with the consent text. Version 2 would be `algorithm_v2`, because
  a released version never changes its bytes;
- `report` has `present(settings, result)`;
- `checks`, if there is one, has `check(study)` (see `compute.studies.own_tables`).
"""

from dataclasses import dataclass
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind

if TYPE_CHECKING:
    from compute.studies.algorithm import Algorithm


@dataclass(frozen=True, slots=True)
class Kind:
    """What sites and commands must know of a kind without importing it."""

    name: str
    newest: int = 1
    """New studies get this version. Sites also serve all earlier ones."""
    variant_of: str = ""
    """The kind whose command it shares."""
    is_private: bool = False
    """Whether only sums with noise leave a site."""
    runs_app: bool = False
    """Whether an app of the site reads the data. Then no rule for tables holds."""

    @property
    def versions(self) -> list[StudyKind]:
        return [StudyKind(self.name, version) for version in range(1, self.newest + 1)]

    def module(self, part: str) -> str:
        return f"compute.studies.kinds.{self.name.replace('-', '_')}.{part}"

    def load(self, part: str) -> Any:
        return import_module(self.module(part))


KINDS: Final = [
    Kind("describe"),
    Kind("regress"),
    Kind("survival"),
    Kind("score"),
    Kind("train"),
    Kind("train-private", variant_of="train", is_private=True),
    Kind("train-head", variant_of="train"),
    Kind("fedavg", variant_of="train"),
    Kind("flower", runs_app=True),
]


def find_kind(name: str, version: int = 1) -> Kind:
    """Raises Invalid(`unknown_study_kind`)."""
    for kind in KINDS:
        if kind.name == name and 1 <= version <= kind.newest:
            return kind
    why = f"this program lacks version {version} of the algorithm {name!r}; update it"
    raise Invalid("unknown_study_kind", why)


def find_algorithm(kind: StudyKind) -> "Algorithm[Any]":
    """Raises as `find_kind`."""
    part = "algorithm" if kind.version == 1 else f"algorithm_v{kind.version}"
    algorithm: Algorithm[Any] = find_kind(kind.name, kind.version).load(part).ALGORITHM
    return algorithm


def all_versions() -> list[StudyKind]:
    return [version for kind in KINDS for version in kind.versions]
