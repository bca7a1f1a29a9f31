"""What a submitter asks of a head."""

import os
from dataclasses import dataclass, fields, replace
from typing import Annotated, Final

from compute.features.cells import tidy
from compute.features.document import FeatureText, ImageFeature, TokenFeature
from compute.images.folders import parse_window
from compute.models.vision.family import plan_recipe
from compute.pretrained.api import check_trainable, open_base
from compute.studies.frozen.encoders import (
    USUAL_TOKENS,
    FrozenEncoder,
    FrozenImages,
    FrozenTexts,
    plan_images,
    plan_texts,
)
from compute.studies.kinds.train_head.options import VARIANT, HeadOptions
from compute.studies.rows import FILE_COLUMN, LABEL_COLUMN, RowNeeds, distinct_columns
from compute.studies.training import settings as training
from compute.studies.training.options import as_table_training
from compute.studies.training.settings import TrainSettings, TrainTexts
from p2p_aios.codec.limits import Range, Size
from p2p_aios.errors import Invalid
from p2p_aios.types.fairness import SENSITIVE_MAX

GOALS: Final = ("classification", "regression")


@dataclass(frozen=True, slots=True)
class HeadSettings:
    """It has either images or texts. The other fields are as in `TrainSettings`."""

    images: FrozenImages | None
    texts: FrozenTexts | None
    label: FeatureText
    person: FeatureText | None
    seed: Annotated[int, Range(0, 2**32 - 1)]
    publishes: bool
    goal: FeatureText | None
    positive: FeatureText | None
    threshold: FeatureText | None
    class_weight: TrainTexts
    groups: Annotated[tuple[FeatureText, ...], Size(0, SENSITIVE_MAX)]
    reweighs: bool

    @property
    def encoder(self) -> FrozenEncoder:
        encoder: FrozenEncoder | None = self.images or self.texts
        assert encoder is not None, "`needs` has checked it"
        return encoder

    @property
    def training(self) -> TrainSettings:
        shared = {name: getattr(self, name) for name in _SHARED}
        return TrainSettings(**shared, model="linear", columns=(self.encoder.feature.name,))


_SHARED: Final = tuple(own.name for own in fields(HeadSettings)[2:])


def make_settings(options: HeadOptions) -> HeadSettings:
    """Raises Invalid(`wish_malformed`), and as `open_base`, `parse_window` and `needs`."""
    if options.model not in (None, "linear"):
        raise Invalid("wish_malformed", f"--model cannot be combined with {VARIANT.title}")
    label, goal, text = options.label, options.goal, options.text
    image, pixels, window = options.image, options.pixels, options.window
    pretrained = open_base(os.fspath(options.base or ""), check=check_trainable)
    images, texts = None, None
    if pretrained.takes_images:
        _refuse("reads images, and takes no --max-tokens", options.max_tokens)
        spelled = ",".join(map(str, window)) if isinstance(window, tuple | list) else window
        ends = None if spelled is None else parse_window(spelled)
        name, side = tidy(image or FILE_COLUMN), plan_recipe(pretrained, pixels).side
        images = plan_images(pretrained, ImageFeature(name, pretrained.base, side, ends))
        if label is None:  # Folders named 0 to 9 are classes, too.
            label, goal = LABEL_COLUMN, goal or GOALS[0]
    else:
        _refuse("reads texts, and takes no --image, --pixels or --window", image, pixels, window)
        if not text or not label:
            raise Invalid("wish_malformed", "this base reads texts; give --text and --label")
        length = min(USUAL_TOKENS, pretrained.architecture.context)
        length = length if options.max_tokens is None else options.max_tokens
        texts = plan_texts(pretrained, TokenFeature(tidy(text), pretrained.base, length, False))
    asked = training.make_settings(replace(as_table_training(options), label=label, goal=goal))
    settings = HeadSettings(images, texts, *(getattr(asked, name) for name in _SHARED))
    needs(settings)
    return settings


def needs(settings: HeadSettings) -> RowNeeds:
    """Raises Invalid(`study_malformed`)."""
    if (settings.images is None) == (settings.texts is None):
        raise Invalid("study_malformed", "a head has one encoder, of images or of texts")
    if settings.goal not in (None, *GOALS):
        raise Invalid("study_malformed", f"with --base, --goal takes {' or '.join(GOALS)}")
    asked, column = settings.training, settings.encoder.feature.name
    columns = training.needs(asked).columns
    if len(distinct_columns((column, *asked.sensitive))) == len(distinct_columns(asked.sensitive)):
        raise Invalid("study_malformed", "--group cannot name the column that the base reads")
    images, base = column if settings.images else None, settings.encoder.feature.base
    complete = (*asked.complete, column)
    return RowNeeds(columns, complete, verbatim=True, images=images, label=asked.label, base=base)


def _refuse(why: str, *options: object) -> None:
    if any(option is not None for option in options):
        raise Invalid("wish_malformed", f"this base {why}")
