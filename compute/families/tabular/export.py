"""The XGBoost file of boosted trees, and predictions that need no one-hot inputs."""

from typing import Final

import pyarrow as pa

from compute.exact.quantize import Int32s
from compute.exact.tabular import Forest
from compute.export.api import USUAL_USE, AllowedFamily, ExportTraits, encode_xgboost
from compute.features.api import code_table, has_columns
from compute.features.document import FeaturesDocument
from compute.models.tabular.family import coded_outputs
from compute.models.tabular.recipe import TabularRecipe
from p2p_aios.errors import require

_FORMATS: Final = """\
`model.onnx` takes one input for each column, as the table below says. `model.safetensors` has the
exact trees. `xgboost.json` has them for XGBoost and SHAP:

```python
import shap, xgboost
from compute.export.xgboost import xgboost_frame

rows = xgboost.DMatrix(xgboost_frame(load_model("FOLDER"), frame), enable_categorical=True)
booster = xgboost.Booster(model_file="FOLDER/xgboost.json")
contributions = shap.TreeExplainer(booster).shap_values(rows)
```"""


def traits_of(family: AllowedFamily, features: FeaturesDocument) -> ExportTraits:
    recipe = require(family.recipe_of(TabularRecipe), "its recipe has chosen this family")
    if not has_columns(features, recipe.columns):
        return ExportTraits()  # Anybody may record such a pair. It predicts from its inputs.

    def files(parameters: Int32s, _: str) -> dict[str, bytes]:
        model = recipe.unflatten(parameters)
        content = encode_xgboost(features, model) if isinstance(model, Forest) else None
        return {"xgboost.json": content} if content else {}

    def table_outputs(parameters: Int32s, table: pa.Table, first_row: int) -> Int32s:
        return coded_outputs(recipe.unflatten(parameters), code_table(features, table, first_row))

    family.tensors()  # Opening it compares the recipe with the stated sizes.
    use = USUAL_USE.format(allow="", more="", formats=_FORMATS) if recipe.forest else ""
    return ExportTraits(
        files,
        table_outputs=table_outputs,
        ignores_tails=bool(recipe.forest),
        use=use,
    )
