"""A pretrained model as modules of transformers, with the adapters of peft.

It is built from the sizes and tensors that the exact pass has read. So no setting in a model's
files can make transformers load other files, or code.
"""

from typing import Any

import numpy as np
import peft
import torch
import transformers
from transformers.initialization import no_init_weights

from compute.exact.transformer.architecture import Architecture
from compute.exact.transformer.encoder import POOLING_EPSILON
from compute.exact.transformer.tensor_names import own_name
from compute.models.lora.recipe import FACTOR_B, HEAD, LoraRecipe, frozen_factors
from compute.pretrained.api import Pretrained, write_config

_Module: Any = torch.nn.Module


class LayerStack(_Module):  # type: ignore[misc]
    """Some layers. Rows are padded at their end; the last of their channels is 1 for a token."""

    def __init__(self, layers: Any, rotary: Any, relative: Any) -> None:
        """rotary: of a decoder. relative: gives MPNet's biases. Both may be None."""
        super().__init__()
        self.layers, self.rotary, self.relative = layers, rotary, relative

    def forward(self, x: Any) -> Any:
        states = x[..., :-1]
        if self.relative is not None:
            mask = torch.where(x[:, None, None, :, -1] > 0, 0.0, -torch.inf)
            seen = {"attention_mask": mask, "position_bias": self.relative(states[:1])}
        elif self.rotary is None:
            seen = {"attention_mask": x[:, None, None, :, -1] > 0}
        else:  # no token sees a later one, so padding needs no mask
            places = torch.arange(x.shape[1], device=x.device)[None]
            seen = {"position_embeddings": self.rotary(states, places)}
        for layer in self.layers:
            result = layer(states, **seen)
            states = result[0] if isinstance(result, tuple) else result
        return states


class TrainedPart(_Module):  # type: ignore[misc]
    """From the frozen states to the outputs of an encoder, or to the last states of a decoder."""

    def __init__(self, stack: LayerStack, norm: Any, head: Any) -> None:
        super().__init__()
        self.stack, self.norm, self.head = stack, norm, head

    def forward(self, x: Any) -> Any:
        states, is_token = self.stack(x), x[..., -1:]
        if self.head is None:
            return self.norm(states)
        return self.head(self.norm((states * is_token).sum(1) / is_token.sum(1)))


class LoraNetwork:
    def __init__(self, recipe: LoraRecipe, pretrained: Pretrained, device: Any) -> None:
        sizes = pretrained.architecture
        whole = _build(sizes, pretrained).requires_grad_(False).eval()
        adapted = _add_adapters(recipe, sizes, whole)
        relative = whole.encoder.compute_position_bias if sizes.has_relative_bias else None
        first = sizes.layers - recipe.layers
        if recipe.is_chat:
            model = whole.model
            layers, rotary, norm, head = model.layers, model.rotary_emb, model.norm, None
            self.embed, self.output = model.embed_tokens, whole.to(device).lm_head
        else:
            layers, rotary = whole.encoder.layer, None
            norm = torch.nn.LayerNorm(sizes.width, POOLING_EPSILON, elementwise_affine=False)
            head = torch.nn.Linear(sizes.width, recipe.outputs, device=device)
            self.embed, self.output = whole.to(device).embeddings, None
        self.frozen = LayerStack(layers[:first], rotary, relative)
        self.trained = TrainedPart(LayerStack(layers[first:], rotary, relative), norm, head)
        named = {name + FACTOR_B: own.lora_B["default"].weight for name, own in adapted.items()}
        if head is not None:
            named |= zip(HEAD, (head.weight, head.bias), strict=True)
        self.parameters = [named[tensor.name].requires_grad_() for tensor in recipe.tensors]
        """In the order of the flat parameters."""


def _build(sizes: Architecture, pretrained: Pretrained) -> Any:
    config = transformers.AutoConfig.for_model(**write_config(sizes))
    options = {"attn_implementation": "eager" if sizes.has_relative_bias else "sdpa"}
    with no_init_weights():
        if sizes.is_decoder:
            whole = transformers.AutoModelForCausalLM.from_config(config, **options)
        else:
            whole = transformers.AutoModel.from_config(config, add_pooling_layer=False, **options)
    if sizes.is_decoder and not sizes.has_own_output:
        whole.lm_head.weight = whole.model.embed_tokens.weight
    names = {own_name(sizes.variant, name): name for name in sizes.shapes()}
    with pretrained.open_tensors() as read, torch.no_grad():
        for name, parameter in whole.named_parameters():
            # DistilBERT has no token types.
            values = read(names[name]) if name in names else np.zeros(parameter.shape)
            parameter.copy_(torch.from_numpy(values.astype(np.float32)))
    return whole


def _add_adapters(recipe: LoraRecipe, sizes: Architecture, whole: Any) -> dict[str, Any]:
    """Gives the adapted modules, by the names of the recipe."""
    if not recipe.maps:
        return {}
    names = [own_name(sizes.variant, adapted.name) for adapted in recipe.maps]
    config = peft.LoraConfig(r=recipe.rank, lora_alpha=recipe.alpha, target_modules=names)
    peft.inject_adapter_in_model(config, whole).requires_grad_(False)
    modules = {}
    for name, a in frozen_factors(recipe).items():
        modules[name] = whole.get_submodule(own_name(sizes.variant, name))
        modules[name].lora_A["default"].weight.copy_(torch.from_numpy(a))
    return modules
