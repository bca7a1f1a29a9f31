"""The settings of a model: its config.json, or the keys of its architecture in a GGUF file."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, Self

import numpy as np

from compute.exact.transformer.architecture import malformed, unsupported

_SHOWN_CHARS: Final = 60


@dataclass(frozen=True, slots=True)
class Settings:
    """Each method takes the key of transformers, and as `gguf` that of GGUF.

    A key that is absent or null has the default. All raise Invalid: `pretrained_malformed`,
    `pretrained_unsupported`.
    """

    values: Mapping[str, Any]
    place: str = "config.json"
    """The file, or in GGUF the architecture, with which the keys begin."""
    tensors: Collection[str] | None = None
    """The names of a GGUF file's tensors."""
    read: set[str] = field(default_factory=set)
    """The keys that were asked for."""

    @property
    def is_gguf(self) -> bool:
        return self.tensors is not None

    def has_tensor(self, gguf: str) -> bool:
        return gguf in (self.tensors or ())

    def overridden(self, **values: Any) -> Self:
        return replace(self, values={**self.values, **values})

    def with_defaults(self, defaults: Mapping[str, Any]) -> Self:
        return replace(self, values={**defaults, **self.values})

    def part(self, key: str) -> Self:
        """An object within config.json."""
        if not isinstance(values := self.get(key) or {}, dict):
            raise malformed(f"{self._name(key)} must be an object")
        return replace(self, values=values)

    def get(self, key: str = "", *, gguf: str = "") -> Any:
        """Take a value as it is. In GGUF, that also says that the key is understood."""
        self.read.add(own := self._choose(key, gguf))
        value = self.values.get(own) if own else None
        return value.tolist() if isinstance(value, np.ndarray) else value

    def count(
        self,
        key: str = "",
        default: int | None = None,
        *,
        gguf: str = "",
        least: int = 1,
        most: int | None = None,
    ) -> int:
        value, name = self._take(key, gguf, default), self._name(key, gguf)
        if type(value) is not int or not least <= value < 1 << 63:
            raise malformed(f"{name} must be a whole number of at least {least}")
        if most is not None and value > most:
            raise unsupported(f"its {self._title(key, gguf)} is {value}, but may be {most} at most")
        return value

    def number(self, key: str = "", default: float | None = None, *, gguf: str = "") -> float:
        value = self._take(key, gguf, default)
        try:
            return float(str(value) if not isinstance(value, str) else "")
        except ValueError:
            raise malformed(f"{self._name(key, gguf)} must be a number") from None

    def factor(self, key: str = "", default: float | None = None, *, gguf: str = "") -> float:
        """A number by which values are multiplied or divided."""
        if not 1e-9 <= (value := self.number(key, default, gguf=gguf)) <= 1e9:
            raise unsupported(f"its {self._title(key, gguf)} is {value:g}, but must be 1e-9 to 1e9")
        return value

    def choice(self, key: str, *built: Any, gguf: str = "") -> Any:
        """Refuse all values but these. The first is the default."""
        if (value := self._take(key, gguf, built[0], may_be_list=True)) not in built:
            known = " or ".join(map(str, built))
            raise unsupported(f"its {self._title(key, gguf)} is {shown(value)}, not {known}")
        return value

    def for_each(self, count: int, key: str = "", *, gguf: str = "") -> list[Self] | None:
        """Settings for each item of a list, such as for each layer. None if the key has no list."""
        if not isinstance(items := self.get(key, gguf=gguf), list):
            return None
        if len(items) < count:
            raise malformed(f"{self._name(key, gguf)} must have {count} values")
        return [self.overridden(**{self._choose(key, gguf): item}) for item in items[:count]]

    def _take(self, key: str, gguf: str, default: object, may_be_list: bool = False) -> Any:
        if (value := self.get(key, gguf=gguf)) is None:
            value = default
        if self.is_gguf and value is None:
            raise malformed(f"the key {self._title(key, gguf)} is missing")
        if self.is_gguf and isinstance(value, list) and not may_be_list:
            raise unsupported(
                f"its {self._title(key, gguf)} is a list, not one value for all layers"
            )
        return value

    def _choose(self, key: str, gguf: str) -> str:
        return gguf if self.is_gguf else key

    def _title(self, key: str, gguf: str) -> str:
        return f"{self.place}.{gguf}" if self.is_gguf else key

    def _name(self, key: str, gguf: str = "") -> str:
        return self._title(key, gguf) if self.is_gguf else f"{key} in {self.place}"


def shown(value: object) -> str:
    """Make a value from a file fit for a message: short, and without control characters."""
    if isinstance(value, list | np.ndarray):
        return "a list"
    return "not named" if value is None else ascii(str(value)[:_SHOWN_CHARS])[1:-1]
