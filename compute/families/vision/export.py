"""The card of a head on an image encoder."""

from typing import Final

from compute.export.api import AllowedFamily, ExportTraits
from compute.export.markup import quoted
from compute.features.document import FeaturesDocument, image_of
from compute.models.vision.recipe import VisionRecipe
from p2p_aios.errors import require

_USE: Final = """\
```sh
aios model predict FOLDER photos/ -o predictions.csv
```

Each image is resized to {side} × {side} pixels, and is not cropped. For transformers:

```sh
aios model export FOLDER --merged -o merged
```

```python
from transformers import pipeline

pipeline("image-classification", "merged")("photo.jpg")
```

{window}The base is not in this folder, and has its own licence. Its id is `{id}`."""


def warn_of_window(features: FeaturesDocument) -> str:
    """For whoever uses the merged model. Empty if nothing is lost."""
    if not (window := (image := image_of(features)) and image.window):
        return ""
    return (
        "transformers does not apply this model's window, and clips images of more than 8 bits. "
        f"Convert them first, so that {window[0]} becomes 0 and {window[1]} becomes 255."
    )


def traits_of(family: AllowedFamily, features: FeaturesDocument) -> ExportTraits:
    recipe = require(family.recipe_of(VisionRecipe), "its recipe has chosen this family")
    repository = recipe.base.name.partition("@")[0]
    lost = warn_of_window(features)
    metadata = {"pipeline_tag": "image-classification"}
    where = "" if repository else ", nor the path to it in base.txt"
    return ExportTraits(
        base=recipe.base,
        unchecked=(f"the pretrained base that other tools load{where}",),
        opening="It is ",
        use=_USE.format(side=recipe.side, id=recipe.base.id.hex(), window=lost and f"{lost}\n\n"),
        metadata=metadata | ({"base_model": quoted(repository)} if repository else {}),
        hub_limits=(16, 64),
    )
