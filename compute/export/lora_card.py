"""What the model card says about using a fine-tuning."""

from typing import Final

from compute.models.lora.recipe import LoraRecipe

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


def describe_use(recipe: LoraRecipe) -> str:
    repository, _, commit = recipe.base.name.partition("@")
    base = f'"{repository}", revision="{commit}"' if repository else '"BASE_FOLDER"'
    text = _CHAT if recipe.is_chat else _PREDICT + _ADAPTER * bool(recipe.maps) + _HEAD
    return (text + _END).format(base=base, id=recipe.base.id.hex())
