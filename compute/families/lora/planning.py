"""The features, the model and the training of a task with a pretrained base.

docs/researchers/pytorch.md has what these choices reach.
"""

import math
import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa

from compute.exact import transformer
from compute.exact.parameters import write_parameters
from compute.exact.quantize import Float32s, Int64s, quantize
from compute.exact.shard import Shard
from compute.exact.token_rows import write_token_row
from compute.families.lora.chat_tables import chat_form, choose_layout, wished_chats
from compute.features.api import (
    CLIP,
    FitChoices,
    FittedFeatures,
    TableColumns,
    choose_label,
    choose_terms,
    describe_column,
    inputs_of,
    note_merged,
    stamp_features,
    summarize,
    transform,
)
from compute.features.cells import tidy
from compute.features.document import (
    VERSION,
    AnswerLabel,
    FeatureLabel,
    FeaturesDocument,
    TokenFeature,
    outputs_of,
    tokens_of,
)
from compute.models.lora.recipe import LoraRecipe, adapted_maps
from compute.models.lora.scoring import count_work
from compute.models.recipe import decode_recipe, encode_recipe
from compute.planning.api import USUAL_CLIP, ProtectionWish, TaskWishes, wrong_wish
from compute.planning.defaults import (
    BATCH_MAX,
    TrainingChoices,
    step_choices,
    whole_batch,
    wished_training,
)
from compute.planning.planner import (
    ModelSettings,
    NewModel,
    Planner,
    Recipes,
    RoundRows,
    describe_title,
)
from compute.planning.split import spread_over
from compute.pretrained.api import Pretrained, check_trainable, find_base, open_base, read_settings
from compute.privacy.consent import PASSES_MAX, STEPS_MIN
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid, require
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.model import ModelSpec, Objective, check_model, count_parameters
from p2p_aios.types.workload import (
    EVALUATION_WORK_MAX,
    TRANSFORMER_WORK_MAX,
    evaluation_work,
    frozen_work,
)
from p2p_aios.units import ZERO_HASH

ROUND_ROWS: Final = 180
ROUND_ROWS_MIN: Final = 32
"""Test rows of a round. With a large model there are fewer, so that it takes about a minute."""
TOKENS_MIN: Final = 128
TOKENS_MAX: Final = 1024
"""Between these, a row holds the longest text of the sample."""
MEASURED_ROWS: Final = 2000
ENCODER_LORA: Final = (1, 32)
DECODER_LORA: Final = (4, 8)
"""Layers and rank."""
ALPHA_BY_RANK: Final = 2
ROUND_STEPS: Final = 40
"""A small table is used several times in a round, to take so many steps."""
CLIPPED_BATCH: Final = 64
HEAD_STEP_MIN: Final = 24
HEAD_STEP_MAX: Final = 115
"""The rate of SGD for classes, times the width of the encoder."""
CLASS_ROWS_MIN: Final = 10
"""With fewer test rows for a class on average, their shares say too little for a start."""
PRIOR_FACTOR: Final = 2
"""A head that separates the classes has more extreme biases than one that only knows shares."""
_VERBATIM: Final = "messages are read as they are written, with their outer blanks and thoughts"


def fit_tokens(
    sample: pa.Table, label: str, wishes: TaskWishes, choices: FitChoices
) -> FittedFeatures:
    """Raises Invalid: `wish_malformed`, and as `open_base`, `choose_label` and `transform`."""
    pretrained = open_base(require(wishes.base, "it has a base"), check=check_trainable)
    sizes, columns = pretrained.architecture, TableColumns(sample)
    summary, missing = summarize(sample, choices), choices.all_missing
    target: FeatureLabel
    if chats := wished_chats(label, wishes):
        if wishes.goal or wishes.groups:
            raise wrong_wish("base", "names a model for chats: leave out --goal and --group")
        name, read = tidy(columns.spelling(label) or label), chats.choose(sample.column_names)
        target = AnswerLabel(name)
        layout = choose_layout(chats, sample)
        notes = [_VERBATIM] if layout.is_verbatim else []
    elif pa.types.is_nested(columns.require([label])[0].type):
        raise wrong_wish("base", "must be of the Llama family: an encoder cannot learn chats")
    else:
        target = choose_label(summary, label, choices.goal)
        name = _text_of(sample, label, wishes)
        read, layout = [name], None
        notes = [*note_merged(summary.require([label])[0], target)]
    if (wishes.max_tokens or 0) > sizes.context:
        raise wrong_wish("max_tokens", f"can be at most {sizes.context} for this base")
    length = wishes.max_tokens or min(TOKENS_MAX, sizes.context)
    base = pretrained.former.base if wishes.is_legacy else pretrained.base
    feature = TokenFeature(name, base, length, sizes.is_decoder, layout)
    terms, decision = choose_terms(summary, target, choices)
    gaps = tuple(missing.values())
    document = FeaturesDocument(VERSION, target, (feature,), gaps, CLIP, terms, decision)
    if wishes.max_tokens is None:
        length = min(length, max(TOKENS_MIN, 1 << (_longest(document, sample) - 1).bit_length()))
        document = replace(document, features=(replace(feature, length=length),))
    used = {*map(column_key, (*read, *document.column_names))}
    left_out = [tidy(name) for name in sample.column_names if column_key(name) not in used]
    why = "a pretrained model reads one column"
    return FittedFeatures(stamp_features(document), dict.fromkeys(left_out, why), tuple(notes))


def make_lora(features: FeaturesDocument, _: Sequence[int], wishes: TaskWishes) -> NewModel:
    """The model, priced for the longest rows, and its recipe.

    Raises Invalid: `wish_malformed`, `model_too_large`, and as `find_base`.
    """
    feature = require(tokens_of(features), "these features have tokens")
    pretrained = find_base(feature.base)
    check_trainable(pretrained, is_lenient=True)  # A stored study is planned again in its check.
    sizes, (outputs, objective) = pretrained.architecture, outputs_of(features)
    usual_layers, usual_rank = DECODER_LORA if sizes.is_decoder else ENCODER_LORA
    layers = wishes.layers_for(feature.is_chat)
    layers = min(usual_layers, sizes.layers) if layers is None else layers
    if not sizes.is_decoder <= layers <= sizes.layers:
        raise wrong_wish("lora_layers", f"must be {sizes.is_decoder:d} to {sizes.layers} here")
    rank = wishes.lora_rank or usual_rank
    recipe = LoraRecipe(
        base=feature.base,
        model_type=_type_of(pretrained),
        arithmetic=transformer.VERSION,
        objective=objective,
        length=feature.length,
        width=sizes.width,
        outputs=outputs,
        layers=layers,
        maps=adapted_maps(sizes, layers),
        rank=rank,
        alpha=ALPHA_BY_RANK * rank,
        seed=ZERO_HASH,
    )
    blob, longest = encode_recipe(recipe), np.zeros((2, feature.length), np.float32)
    for token, row in enumerate(longest):
        write_token_row(row, [token] * len(row), range(1, len(row)), False)
    model = recipe.describe(cid_of(blob), 1, 0)
    check_model(model)
    return _priced(blob, quantize(longest)), (blob,)


def choose_test_rows(model: ModelSpec, recipes: Recipes, shard: Shard, _: int) -> RoundRows:
    """recipes: none for a model whose price must stay, because the task goes on with it."""
    model = _priced(recipes[0], shard.features) if recipes else model
    work = evaluation_work(model, 1) + frozen_work(model, 1)
    least = min(ROUND_ROWS_MIN, max(1, TRANSFORMER_WORK_MAX // 2 // work))
    count = min(len(shard.labels), ROUND_ROWS, max(least, 2 * EVALUATION_WORK_MAX // work))
    chosen = shard.select(spread_over(shard.labels, count))
    if not recipes:
        return model, chosen, None
    return _priced(recipes[0], chosen.features), chosen, start_head(model, chosen.labels)


def start_head(model: ModelSpec, labels: Int64s) -> bytes | None:
    """A base whose biases know which classes are rare, or None if it stays at zeros.

    labels: of the test shard, which is public. SGD hardly moves a bias, whose input is 1 beside
    hundreds of others. So the weights would have to learn the shares, and would rank texts worse.
    """
    classes = model.layers[-1]
    if model.objective is not Objective.CLASSIFICATION or len(labels) < CLASS_ROWS_MIN * classes:
        return None
    logs = np.log(np.bincount(labels, minlength=classes) + 1)
    base = np.zeros(count_parameters(model), np.float32)
    base[-classes:] = np.round(PRIOR_FACTOR * (logs - logs.mean()), 2)
    return write_parameters(quantize(base))


def choose_training(
    model: ModelSpec, recipes: Recipes, _: Float32s, rows: Sequence[int], wishes: TaskWishes
) -> TrainingChoices:
    """The wishes, with the training of a fine-tuning where they are open.

    A head learns by SGD. Adam would enlarge the tiny gradients of classes that a contributor lacks,
    and the mean of such updates is much worse.
    """
    recipe, protection = recipes[0], wishes.privacy
    if wishes.shares_noise:
        return step_choices(model, head_curvature(recipe), rows, wishes)
    is_chat, width = model.objective is Objective.CHAT, _lora_in(recipe).width
    optimizer = wishes.optimizer or ("adam" if is_chat and not wishes.momentum else "sgd")
    batch, epochs = _choose_steps(model, rows, protection, wishes)
    rate = 0.01 if is_chat else 0.001
    if optimizer == "sgd":
        # The inputs of the head have the squared length `width`.
        rate = 0.1 if is_chat else _head_step(model, protection, min(batch, max(rows))) / width
        rate *= 1 - (wishes.momentum or 0)
    return replace(
        wished_training(wishes),
        optimizer=optimizer,
        batch=batch,
        epochs=wishes.epochs or min(PASSES_MAX, epochs),
        rate=wishes.rate or float(f"{rate:.2g}"),
        rounds=wishes.rounds or (3 if is_chat else 8),
        # The loss on so few rows rises by chance, and most of the gain comes as the rate falls.
        patience=wishes.patience or 0,
    )


def head_curvature(recipe: bytes) -> float:
    """As `defaults.find_curvature`. The inputs of the head have the squared length `width`, and
    much of it lies in one direction. The clip shortens the gradients of classes most."""
    lora = _lora_in(recipe)
    return lora.width / (32 if lora.objective is Objective.CLASSIFICATION else 4)


def _choose_steps(
    model: ModelSpec, rows: Sequence[int], protection: ProtectionWish, wishes: TaskWishes
) -> tuple[int, int]:
    """The batch and the epochs. Each step gets the whole noise, however few rows it has. So where
    noise matters, a small site makes more passes, and does not shrink the batch of all."""
    if wishes.has_guarantee:
        size, steps = whole_batch(model, max(rows), BATCH_MAX), 1
    elif _has_clipped_classes(model, protection):
        size, steps = CLIPPED_BATCH, ROUND_STEPS // 2
    else:
        is_chat = model.objective is Objective.CHAT
        factor = 1 if not protection.noise else 2 if protection.is_mild else 8
        size = max(1, min((4 if is_chat else 32) * factor, min(rows) // STEPS_MIN))
        if is_chat:  # With a large vocabulary, a step takes only a few long answers.
            size = min(size, whole_batch(model, size, size))
        steps = 1 if is_chat or protection.noise else ROUND_STEPS
    batch = wishes.batch or size
    least = math.ceil(STEPS_MIN / math.ceil(min(rows) / batch)) if protection.clip else 1
    return batch, max(least, round(steps / math.ceil(max(rows) / batch)))


def _head_step(model: ModelSpec, protection: ProtectionWish, batch: int) -> float:
    """Fewer classes curve the loss more, unless a clip shortens their gradients."""
    if model.objective is Objective.REGRESSION:
        return 0.5
    clipped = HEAD_STEP_MAX * batch / CLIPPED_BATCH * _has_clipped_classes(model, protection)
    return min(HEAD_STEP_MAX, max(HEAD_STEP_MIN, 2 * model.layers[-1], clipped))


def _has_clipped_classes(model: ModelSpec, protection: ProtectionWish) -> bool:
    is_usual = bool(protection.noise) and protection.is_mild and protection.clip <= USUAL_CLIP
    return is_usual and model.objective is Objective.CLASSIFICATION


def _priced(recipe: bytes, x: np.ndarray) -> ModelSpec:
    lora = _lora_in(recipe)
    work = count_work(lora, find_base(lora.base).architecture, x)
    frozen, adapted = (-(-int(part.sum()) // len(x)) for part in work)
    return lora.describe(cid_of(recipe), adapted, frozen)


def _lora_in(recipe: bytes) -> LoraRecipe:
    lora = decode_recipe(recipe)
    assert isinstance(lora, LoraRecipe)
    return lora


def _type_of(pretrained: Pretrained) -> str:
    return str(read_settings(pretrained.folder / "config.json")["model_type"])


def _text_of(sample: pa.Table, label: str, wishes: TaskWishes) -> str:
    """The column that the model reads, as the table spells it."""
    columns = TableColumns(sample)
    others = [
        field.name
        for field in sample.schema
        if column_key(field.name) not in ("", column_key(label)) and field.type == pa.string()
    ]
    if wishes.text is None and len(others) != 1:
        among = f", such as {listed(others)}" if others else ""
        raise wrong_wish("text", f"must name the column that the model reads{among}")
    name = wishes.text or others[0]
    if column_key(name) == column_key(label):
        raise wrong_wish("text", f"names the label {quoted(label)}; name the column to read")
    columns.require([name])
    return tidy(columns.spelling(name) or name)


def _longest(document: FeaturesDocument, sample: pa.Table) -> int:
    """The most tokens among rows at equal distances. Raises as `transform`."""
    step = max(1, sample.num_rows // MEASURED_ROWS)
    try:
        x: Float32s = transform(document, sample.take(np.arange(0, sample.num_rows, step)))
    except Invalid:
        transform(document, sample)  # Its error has the true row.
        raise
    return int(np.count_nonzero(x, axis=1).max(initial=1))


def _check_packages(device: str) -> None:
    """Importing them takes seconds, and only the contributors need them."""
    if device != "cpu" or not all(map(find_spec, ("torch", "transformers", "peft"))):
        from compute.models.lora.family import check_trainable

        check_trainable(device)


def _describe_inputs(fitted: FittedFeatures) -> Iterator[str]:
    document, (tokens,) = fitted.document, fitted.document.features
    goal, values = inputs_of(document).describe_label()
    if not isinstance(document.label, AnswerLabel):
        yield f"goal: {goal} of {quoted(document.label.name)}: {values} (--goal)"
    kind, length = describe_column(tokens)
    yield f"{kind}: {quoted(tokens.name)}, {length} (--max-tokens)"
    yield from fitted.notes
    if fitted.left_out:
        yield f"left out: {listed([*fitted.left_out])}: a pretrained model reads one column"
    yield f"public: the features reveal {inputs_of(document).describe_revealed()}"


def _settings(model: ModelSpec, wishes: TaskWishes) -> ModelSettings:
    layers = wishes.layers_for(model.objective is Objective.CHAT)
    folder = os.path.abspath(wishes.base) if wishes.base and os.path.isdir(wishes.base) else None
    return [
        ("base_folder", folder, "the pretrained model that the features name"),
        ("lora_layers", layers, "so many of the last layers are adapted"),
        ("lora_rank", wishes.lora_rank, "of their factors"),
    ]


def _read_settings(values: dict[str, Any], folder: Path) -> TaskWishes:
    """The features name the base, so `model` has only what LoRA adds."""
    table = {key: value for key, value in values["model"].items() if key != "kind"}
    if "base_folder" in table:
        open_base(str(folder / str(table.pop("base_folder"))), check=check_trainable)
    if not table.keys() <= {"lora_layers", "lora_rank"} or values.keys() & {"base", "base_file"}:
        why = "has no base or base_file, and [model] takes base_folder, lora_layers and lora_rank"
        raise Invalid("task_malformed", f"a task whose features name a pretrained model {why}")
    return TaskWishes(base="of the features", **table)


PLANNER: Final = Planner(
    make_lora,
    training=choose_training,
    slowness=4,  # Its price knows no padding, and shares beginnings.
    check_machine=_check_packages,
    table_form=chat_form,
    fit_inputs=fit_tokens,
    round_rows=choose_test_rows,
    describe_inputs=_describe_inputs,
    describe_model=partial(describe_title, options="--lora-layers, --lora-rank"),
    settings=_settings,
    read_settings=_read_settings,
)
