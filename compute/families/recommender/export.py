"""The card of a model that recommends."""

from typing import Final

import numpy as np

from compute.exact.shard import Shard
from compute.exact.top_items import count_hits
from compute.export.api import ExportTraits

_USE: Final = """\
```sh
aios model recommend FOLDER ITEM ITEM
aios model score FOLDER TABLE
```

```python
from compute.export.model import load_model
from compute.export.recommending import Recommender

ranking = Recommender(load_model("FOLDER")).recommend(["ITEM", "ITEM"])
```

A test row holds out one item of a user. It is a hit if the model ranks this item among the first
five that the user lacks. Accuracy counts only the highest of all outputs.

There is no `model.onnx`. The `.safetensors` files have the exact weights as float64. Inputs and
outputs are in the order of the classes in `features.json`, and the input of a known item is 1."""


def traits_of(*_: object) -> ExportTraits:
    return ExportTraits(
        verb="recommends",
        use=_USE,
        no_fairness="AIOS compares groups by decisions, not by rankings",
        metadata={"pipeline_tag": "other"},
        popular_hits=_count_popular,
        has_whole_score=True,
    )


def _count_popular(shard: Shard, parts: list[Shard]) -> int:
    owners = np.count_nonzero(shard.features, axis=0).astype(np.int32)
    return sum(
        count_hits(part.features, np.broadcast_to(owners, part.features.shape), part.labels)
        for part in parts
    )
