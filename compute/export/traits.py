"""What a model folder, its card and a hub ask a model family.

`aios verify model` writes files and card again. So a family never changes a released answer.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

import pyarrow as pa

from compute.exact.quantize import Int32s
from compute.exact.shard import Shard
from compute.export.weights import TensorForm
from p2p_aios.types.pretrained import PretrainedBase

USUAL_USE: Final = """\
```sh
aios model predict FOLDER new.csv -o predictions.csv{allow}
```

```python
from compute.export.model import load_model

predictions = load_model("FOLDER"{more}).predict(frame)
```

{formats}"""


@dataclass(frozen=True, slots=True)
class ExportTraits:
    """The defaults suit an exact model that predicts a label for each row of a table."""

    files: Callable[[Int32s, str], dict[str, bytes]] = lambda *_: {}
    """Further files, from the parameters and the folder of a `base` without a name."""
    local_keys: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Those `files` that are compared as JSON, each with the keys that hold this folder."""
    table_outputs: Callable[[Int32s, pa.Table, int], Int32s] | None = None
    """A quicker way to the same `outputs`: from parameters, a table, and the rows before it."""
    ignores_tails: bool = False
    """Whether an extreme number counts no more than a large one, so that few need no warning."""
    has_booleans: bool = False
    """Without effect: every model gives false and true as truth values."""
    tensor_form: TensorForm | None = None
    base: PretrainedBase | None = None
    """A pretrained model that it needs, and that is not in its folder."""
    unchecked: tuple[str, ...] = ()
    """What `aios verify model` cannot check."""
    verb: str = "predicts"
    opening: str = ""
    """The first words of the card, if the title of the model cannot begin a sentence."""
    use: str = ""
    """The card's section "Use it", in Markdown. Empty: USUAL_USE."""
    no_fairness: str = ""
    """Why groups cannot be compared."""
    metadata: Mapping[str, str] = field(default_factory=dict)
    """For the Hugging Face Hub, as YAML values."""
    popular_hits: Callable[[Shard, list[Shard]], int] | None = None
    """The baseline of a ranking, from the test rows and their parts."""
    has_whole_score: bool = False
    """Whether rounds use only some test rows, so that the card may end with a score on all."""
    hub_limits: tuple[int, int] = (64, 256)
    """Questions in a batch, and in the queue. A full queue should take a few seconds."""


def usual_traits(*_: object) -> ExportTraits:
    return ExportTraits()
