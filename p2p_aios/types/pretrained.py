"""Pretrained models as the base of a task, and who accepts which of them."""

import re
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since, members_since
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.brought import BROUGHT_MIB_MAX, BroughtMib
from p2p_aios.units import Hash

BASES_MAX: Final = 8
OWNERS_MAX: Final = 4
OWNER_PARAMETERS: Final = 200_000_000
"""Largest model of a whole owner, unless an operator sets another size."""
TABLES_ONLY: Final = "tables"
"""In place of a model's name, it allows the batches of models without a pretrained base."""
FILE_UNSUPPORTED: Final = (
    "the format of this file is not supported here: name a whole folder, which AIOS has trained "
    "or which has a transformer's config.json, or for chats a .gguf file. For predictions, an "
    ".onnx file works too: export a model of joblib, pickle or XGBoost to one"
)
"""For whoever names a file in place of a model."""
HUB_PART: Final = r"(?!.*(?:--|\.\.))\w[\w.-]{0,95}"
"""An owner, a name or a revision on Hugging Face."""
GGUF_TYPE: Final = r"\w[\w-]{0,31}"
"""What chooses a GGUF file of a repository, such as Q4_K_M."""
_PINNED: Final = re.compile(rf"{HUB_PART}/{HUB_PART}(?::{GGUF_TYPE})?@[0-9a-f]{{40}}", re.ASCII)
_OWNER: Final = re.compile(rf"({HUB_PART})/\*", re.ASCII)
BROUGHT_ID: Final = Hash(bytes(32))
"""In place of the id of a folder that travels with its job."""
ParameterCount = Annotated[int, Range(0, 2**48)]


@dataclass(frozen=True, slots=True)
class PretrainedBase:
    TAG = "PretrainedBase"

    name: Annotated[str, Size(0, 240)]
    """Where Hugging Face has it: OWNER/NAME[:TYPE]@COMMIT. Empty for a local folder or file."""
    id: Hash
    """Covers the hashes of its weights, its configuration and its tokenizer."""
    parameters: ParameterCount

    @property
    def title(self) -> str:
        """Outputs and signed reports have it, so it must not change."""
        if self.id == BROUGHT_ID and not self.name:
            return "a brought folder"
        return self.name.partition("@")[0] or f"the base {self.id.hex()[:16]}"

    @property
    def names_gguf(self) -> bool:
        """Whether its name has a TYPE. Of a base without a name, only the files tell the format."""
        return ":" in self.name


@members_since(6, "LAST")
class Pooling(IntEnum):
    """How the vectors of a text's tokens become one."""

    MEAN = 1
    CLS = 2
    MAX = 3
    LAST = 4


@dataclass(frozen=True, slots=True)
class EmbeddingRule:
    """How a model's makers embed a text. The id of a base does not cover the files that say it."""

    pooling: Pooling
    tokens: Annotated[int, Range(2, 1 << 20)]
    """A text is cut after so many."""
    normalizes: bool
    """Whether vectors have length 1."""


@dataclass(frozen=True, slots=True)
class AcceptedBases:
    """What a validator or a contributor tells the chain. Nobody checks it."""

    ids: Annotated[tuple[Hash, ...], Size(0, BASES_MAX)] = ()
    owners: Annotated[tuple[Annotated[str, Size(1, 96)], ...], Size(0, OWNERS_MAX)] = ()
    """Of Hugging Face. Any of their models is accepted, up to `parameters_max`."""
    parameters_max: ParameterCount = 0

    def covers(self, base: PretrainedBase) -> bool:
        is_small = base.parameters <= self.parameters_max
        return base.id in self.ids or (is_small and base.name.partition("/")[0] in self.owners)


NO_BASES: Final = AcceptedBases()


@dataclass(frozen=True, slots=True)
class AllowedBases:
    """The same as an operator says it. It stays on the operator's machines."""

    names: Annotated[tuple[Annotated[str, Size(1, 4096)], ...], Size(0, 64)] = ()
    """Each is a folder, a GGUF file, OWNER/NAME[:TYPE][@REVISION], or OWNER/* for a whole owner."""
    parameters_max: ParameterCount = OWNER_PARAMETERS
    brought_mib: Annotated[BroughtMib, Since(5)] = 0
    """The largest model that may come with a job. 0: none."""

    @property
    def models(self) -> tuple[str, ...]:
        return tuple(name for name in dict.fromkeys(self.names) if not _OWNER.fullmatch(name))

    @property
    def owners(self) -> tuple[str, ...]:
        return tuple(sorted({own[1] for own in map(_OWNER.fullmatch, self.names) if own}))

    @property
    def of_owners(self) -> AcceptedBases:
        """What can be accepted without opening a model."""
        return AcceptedBases((), self.owners, self.parameters_max if self.owners else 0)

    def check(self) -> None:
        """Raises Invalid(`bases_malformed`)."""
        if len(self.models) > BASES_MAX or len(self.owners) > OWNERS_MAX:
            why = f"allow at most {BASES_MAX} bases, and {OWNERS_MAX} whole owners"
        elif not 0 <= self.brought_mib <= BROUGHT_MIB_MAX:
            why = f"brought_mib must be from 0 to {BROUGHT_MIB_MAX}"
        elif not all(name.isprintable() and 0 < len(name) <= 1024 for name in self.names) or any(
            "*" in name for name in self.models
        ):
            why = "a base is a folder, a GGUF file, OWNER/NAME[:TYPE], or OWNER/* for a whole owner"
        else:
            return
        raise Invalid("bases_malformed", why)


NONE_ALLOWED: Final = AllowedBases()


@dataclass(frozen=True, slots=True)
class AcceptBases(Action, tag=44, since=2):
    """A validator says on which pretrained models it scores rounds."""

    bases: AcceptedBases


def check_pretrained(base: PretrainedBase, *, may_be_gguf: bool = False) -> None:
    """Check the name of a base. Raises Invalid(`model_malformed`).

    may_be_gguf: whether it may have a TYPE. The rules of AIOS 0.13 refuse that.
    """
    if (base.name and not _PINNED.fullmatch(base.name)) or (base.names_gguf and not may_be_gguf):
        form = "OWNER/NAME[:TYPE]@COMMIT" if may_be_gguf else "OWNER/NAME@COMMIT"
        raise Invalid("model_malformed", f"a pretrained base is named {form}")
