"""Heads on ViT and DINOv2: their files, recipes and outputs, with transformers as the oracle."""

import json
from dataclasses import replace
from decimal import Decimal

import numpy as np
import pytest
from PIL import Image

from compute.exact.quantize import ONE
from compute.exact.shard import Shard
from compute.export.model import AllowedFamily, TrainedModel
from compute.families.lora.merged import write_merged
from compute.features.document import ClassLabel, FeaturesDocument, ImageFeature, NumberLabel
from compute.models.family import ModelFamily
from compute.models.opening import family_of
from compute.models.permission import allowing
from compute.models.recipe import decode_recipe, encode_recipe, under_learning
from compute.models.vision.family import PIXEL_SHIFT, embed_pixels, plan_recipe
from compute.pretrained.bases import accept_bases, open_base
from compute.pretrained.embedding import embedding_rule
from compute.sdk.pretrained import Assistant, Embedder, open_pretrained
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.types.model import Objective, check_model
from p2p_aios.types.pretrained import AllowedBases
from tests.compute.pretrained.tiny import (
    BERT,
    COLOURS,
    DINOV2,
    VIT,
    change,
    write_image_model,
    write_pretrained,
)
from tests.compute.pretrained.tuning import plan, texts

pytestmark = pytest.mark.xdist_group("numba")
PREPROCESSOR = "preprocessor_config.json"
CLASSES = ClassLabel("label", ("rust", "Flecken ä", "7"))


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return open_base(str(write_image_model(tmp_path_factory.mktemp("base"))))


@pytest.fixture(scope="module")
def libraries():
    why = "transformers is not installed"
    return [pytest.importorskip(name, reason=why) for name in ("torch", "transformers")]


def images(side, count=4):
    return np.random.default_rng(side).integers(0, 256, (count, side, side, 3), np.uint8)


def inputs(pixels):
    return pixels.reshape(len(pixels), -1).astype(np.int32) << PIXEL_SHIFT


def model_of(recipe, label=CLASSES):
    blob = encode_recipe(recipe)
    family = AllowedFamily(recipe.describe(cid_of(blob)), documents=(blob,))
    features = FeaturesDocument(2, label, (ImageFeature("file", recipe.base, recipe.side),), (), 1)
    parameters = np.random.default_rng(0).integers(-ONE // 4, ONE // 4, recipe.size, np.int32)
    return TrainedModel(features, family, parameters)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "config", "settings", "sides"),
    [
        ("Dinov2Model", DINOV2, COLOURS, (4, 12, 20, 36)),
        (
            "Dinov2ForImageClassification",
            DINOV2 | {"qkv_bias": False},
            {"do_normalize": False},
            [8],
        ),
        ("ViTModel", VIT | {"layer_norm_eps": 0.01}, {"do_rescale": False, "image_std": 99}, [16]),
        ("ViTForImageClassification", VIT | {"image_size": [18, 18]}, {}, (8, 16, 28)),
    ],
)
def test_embeddings_are_those_of_transformers(libraries, tmp_path, kind, config, settings, sides):
    torch, transformers = libraries
    torch.manual_seed(0)
    kind = getattr(transformers, kind)
    peer = kind(kind.config_class(**config)).eval()
    for tensor in peer.parameters():
        tensor.data += 0.2 * torch.randn_like(tensor)
    peer.save_pretrained(tmp_path)
    (tmp_path / PREPROCESSOR).write_text(json.dumps(settings))
    processor = transformers.ViTImageProcessorPil.from_pretrained(tmp_path, do_resize=False)
    pretrained = open_pretrained(tmp_path)
    for pixels in map(images, sides):
        x = processor([*map(Image.fromarray, pixels)], return_tensors="pt").pixel_values
        with torch.no_grad():
            states = peer.base_model(x.float(), interpolate_pos_encoding=True).last_hidden_state
        pooled = [states[:, 0], states[:, 1:].mean(1)][: 1 + (config["model_type"] == "dinov2")]
        assert np.allclose(embed_pixels(pretrained, pixels) / ONE, np.hstack(pooled), atol=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize("config", [DINOV2, VIT | {"qkv_bias": False}], ids=["dinov2", "vit"])
def test_transformers_loads_a_merged_model_and_predicts_alike(libraries, tmp_path, config):
    _, transformers = libraries
    base, merged = open_base(str(write_image_model(tmp_path / "base", config))), tmp_path / "merged"
    model = model_of(replace(plan_recipe(base, 12), outputs=3))
    write_merged(model, merged)
    load = transformers.AutoModelForImageClassification.from_pretrained
    assert not any(load(merged, output_loading_info=True)[1].values())
    classify = transformers.pipeline("image-classification", str(merged))
    photo = np.zeros((30, 90, 3), np.uint8)
    photo[:, :20], photo[20:] = (250, 0, 0), (0, 99, 200)  # A crop would lose the red.
    Image.fromarray(photo).save(path := tmp_path / "photo.png")
    scores = {answer["label"]: answer["score"] for answer in classify(str(path))}
    (expected,) = model.predict_proba({"file": [str(path)]})
    assert [scores[name] for name in CLASSES.classes] == pytest.approx(expected, abs=2e-3)
    again = embed_pixels(open_pretrained(merged), images(12)) - embed_pixels(base, images(12))
    assert np.abs(again).max() < ONE / 1000


@pytest.mark.slow
def test_a_merged_regression_gives_the_unit_of_its_label(libraries, base, tmp_path):
    recipe = replace(plan_recipe(base, 8), outputs=1, objective=Objective.REGRESSION)
    model = model_of(recipe, NumberLabel("weight", Decimal(70), Decimal(10)))
    write_merged(model, tmp_path / "merged")
    classify = libraries[1].pipeline("image-classification", str(tmp_path / "merged"))
    ((output,),) = model.family.outputs(model.parameters, inputs(images(8, 1)))
    (answer,) = classify(Image.fromarray(images(8, 1)[0]))
    assert answer == {"label": "weight", "score": pytest.approx(70 + 10 * output / ONE, abs=0.02)}


def test_outputs_are_the_head_in_integers_for_any_input(base):
    model, pixels = model_of(replace(plan_recipe(base), outputs=3)), images(32)
    check_model(model.family.spec)
    assert model.family.spec.layers == (32 * 32 * 3, 3)
    weights, bias = model.parameters[:-3].reshape(3, 64), model.parameters[-3:]
    pixels[0], pixels[1] = 0, 255
    expected = (embed_pixels(base, pixels).astype(object) @ weights.T.astype(object) >> 24) + bias
    x = inputs(pixels) + 1
    x[0], x[1] = -(2**31), 2**31 - 1
    assert model.family.outputs(model.parameters, x).tolist() == expected.tolist()


def test_models_that_share_the_embeddings_keep_their_scores(base):
    model = model_of(replace(plan_recipe(base, 8), outputs=3))
    shards = [Shard(inputs(images(8, rows)), np.arange(rows) % 3) for rows in (5, 2)]
    models, trails = [model.parameters, -model.parameters], ([], [])
    with model.family.allowed():
        family = family_of(model.family.spec)
        scores = family.score(models, shards, trails[0].append)
        assert scores == ModelFamily.score(family, models, shards, trails[1].append)
    assert scores[0] != scores[1]
    assert np.array_equal(*map(np.hstack, trails))


def test_it_needs_an_allowed_base_and_no_task_trains_it(base):
    model, allowed = model_of(plan_recipe(base, 8)), AllowedBases((str(base.folder),))
    assert accept_bases(allowed).covers(base.base)
    with allowing((), model.family.documents, bases=allowed):
        family = family_of(model.family.spec)
        family.check_allowed()
        with pytest.raises(Invalid, match="a task cannot train"):
            family.initial(b"")
    with allowing((), model.family.documents), pytest.raises(Invalid, match="base_not_allowed"):
        family.outputs(model.parameters, inputs(images(8)))


@pytest.mark.parametrize(("arithmetic", "first"), [(1, 3), (2, 4)])
def test_earlier_versions_of_learning_do_not_know_the_recipe(base, arithmetic, first):
    recipe = replace(plan_recipe(base), arithmetic=arithmetic)
    blob = encode_recipe(recipe)
    for version in range(1, first):
        with under_learning(version), pytest.raises(Invalid, match="recipe_too_new"):
            decode_recipe(blob)
    with under_learning(first):
        assert decode_recipe(blob) == recipe


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"arithmetic": 3}, "recipe_too_new"),
        ({"objective": Objective.CHAT}, "recipe_malformed"),
        ({"outputs": 1}, "recipe_malformed"),
        ({"outputs": 1 << 20}, "recipe_malformed"),
        ({"frozen_work": 1}, "recipe_misfit"),
        ({"width": 32}, "recipe_misfit"),
        ({"model_type": "vit"}, "recipe_misfit"),
        ({"side": 30}, "side_unfit"),
    ],
    ids=str,
)
def test_an_untrue_recipe_is_refused(base, changes, code):
    blob = encode_recipe(replace(plan_recipe(base), **changes))
    with pytest.raises(Invalid, match=code):
        decode_recipe(blob).check_fit(base.image_architecture)


def test_sides_are_multiples_of_the_patch(base, tmp_path):
    vit = open_pretrained(write_image_model(tmp_path, VIT))
    assert [plan_recipe(one).side for one in (base, vit)] == [32, 16]
    assert plan_recipe(base, 256).side == 256
    for side in (0, -4, 30, 260):
        with pytest.raises(Invalid, match=r"side_unfit: .* of 4 pixels, up to 256"):
            plan_recipe(base, side)


def test_texts_and_images_refuse_the_models_of_each_other(base, tmp_path):
    for use in (Assistant, Embedder, embedding_rule, lambda one: plan(one.folder, texts())):
        with pytest.raises(Invalid, match=r"pretrained_misfit: .* takes images, not texts"):
            use(base)
    bert = open_pretrained(write_pretrained(tmp_path, BERT))
    for use in (plan_recipe, lambda one: embed_pixels(one, images(8))):
        with pytest.raises(Invalid, match=r"pretrained_misfit: .* takes texts, not images"):
            use(bert)


def test_the_preprocessor_counts_into_the_id_only_for_images(base, tmp_path):
    change(write_image_model(tmp_path / "images") / PREPROCESSOR, image_mean=0.4)
    assert open_pretrained(tmp_path / "images").id != base.id
    before = open_pretrained(write_pretrained(tmp_path / "texts", BERT)).id
    (tmp_path / "texts" / PREPROCESSOR).write_text("{}")
    assert open_pretrained(tmp_path / "texts").id == before
    (tmp_path / "images" / PREPROCESSOR).unlink()
    with pytest.raises(Invalid, match=f"pretrained_unsupported: .* no {PREPROCESSOR}"):
        open_pretrained(tmp_path / "images")


@pytest.mark.parametrize(
    ("file", "values", "words"),
    [
        ("config.json", {"model_type": "dinov2_with_registers"}, "unsupported: .*with_registers"),
        ("config.json", {"use_swiglu_ffn": True}, "unsupported: .*use_swiglu_ffn"),
        ("config.json", {"hidden_act": "quick_gelu"}, "unsupported: .*quick_gelu"),
        ("config.json", {"num_channels": 1}, "unsupported: .*num_channels"),
        ("config.json", {"patch_size": [4, 2]}, "unsupported: .*not a square"),
        ("config.json", {"image_size": 3}, "unsupported: .*patches along a side is 0"),
        ("config.json", {"num_attention_heads": 5}, "unsupported: .*5 heads"),
        ("config.json", {"num_hidden_layers": 10**12}, "unsupported: .*number of layers"),
        ("config.json", {"image_size": 24}, "malformed: .*position_embeddings"),
        (PREPROCESSOR, {"image_processor_type": "CLIPImageProcessor"}, "unsupported: .*CLIP"),
        (PREPROCESSOR, {"image_std": [1, 0, 1]}, "unsupported: .*image_std"),
        (PREPROCESSOR, {"image_mean": [0.5]}, "malformed: .*3 numbers"),
        (PREPROCESSOR, {"image_mean": None}, f"malformed: .*image_mean in {PREPROCESSOR}"),
        (PREPROCESSOR, {"rescale_factor": "1"}, "malformed: .*rescale_factor"),
    ],
    ids=str,
)
def test_what_is_not_built_is_refused_by_name(tmp_path, file, values, words):
    change(write_image_model(tmp_path) / file, **values)
    with pytest.raises(Invalid, match=words):
        open_pretrained(tmp_path)
