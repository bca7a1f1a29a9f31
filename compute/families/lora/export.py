"""The files and the card of a fine-tuning."""

from functools import partial
from typing import Final

from compute.export.api import AllowedFamily, ExportTraits
from compute.export.manifest import ADAPTER_CONFIG_FILE
from compute.export.markup import quoted
from compute.families.lora.adapter import adapter_files
from compute.models.lora.recipe import LoraRecipe
from p2p_aios.errors import require

_CHAT: Final = """\
```sh
aios model chat FOLDER
```

With transformers and peft:

```python
from peft import PeftModel
from transformers import AutoModelForCausalLM

base = AutoModelForCausalLM.from_pretrained({base})
model = PeftModel.from_pretrained(base, "FOLDER")
```"""
_PREDICT: Final = """\
```sh
aios model predict FOLDER new.csv -o predictions.csv
```"""
_ADAPTER: Final = """

With transformers and peft:

```python
from peft import PeftModel
from transformers import AutoModel

base = AutoModel.from_pretrained({base})
model = PeftModel.from_pretrained(base, "FOLDER")
```"""
_HEAD: Final = """

The head takes the last states of one text, without padding. `features.json` has the classes in the
order of its outputs, or the center and the scale of a number.

```python
head = safetensors.torch.load_file("FOLDER/model.safetensors")
mean = states.mean(0).double()
outputs = head["head.weight"] @ torch.layer_norm(mean, mean.shape, eps=1e-12) + head["head.bias"]
```"""
_END: Final = """

`aios model export FOLDER --merged -o merged` writes a plain folder of transformers.
`aios model score FOLDER TABLE` gives the same score on every machine.

The base is not in this folder, and has its own licence. Its id is `{id}`."""


def traits_of(family: AllowedFamily, _features: object) -> ExportTraits:
    recipe = require(family.recipe_of(LoraRecipe), "its recipe has chosen this family")
    is_chat, repository = recipe.is_chat, recipe.base.name.partition("@")[0]
    metadata = {"pipeline_tag": "text-generation" if is_chat else "text-classification"}
    metadata |= {"library_name": "peft"} if recipe.maps else {}
    where = "" if repository else ", nor the path to it in base.txt and adapter_config.json"
    return ExportTraits(
        files=partial(adapter_files, recipe),
        local_keys={ADAPTER_CONFIG_FILE: () if repository else ("base_model_name_or_path",)},
        base=recipe.base,
        unchecked=(f"the pretrained base that other tools load{where}",),
        verb="answers" if is_chat else "predicts",
        opening="It is ",
        use=_describe_use(recipe),
        no_fairness="a chat makes no decisions that groups could compare" if is_chat else "",
        metadata=metadata | ({"base_model": quoted(repository)} if repository else {}),
        has_whole_score=True,
        hub_limits=(8, 16) if is_chat else (16, 96),  # Keys and values take much memory.
    )


def _describe_use(recipe: LoraRecipe) -> str:
    repository, _, commit = recipe.base.name.partition("@")
    base = f'"{repository}", revision="{commit}"' if repository else '"BASE_FOLDER"'
    text = _CHAT if recipe.is_chat else _PREDICT + (_ADAPTER if recipe.maps else "") + _HEAD
    return (text + _END).format(base=base, id=recipe.base.id.hex())
