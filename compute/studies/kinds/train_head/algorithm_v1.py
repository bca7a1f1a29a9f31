"""Version 1 of `train-head`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.pretrained.api import find_base
from compute.studies.frozen.encoders import with_arithmetic
from compute.studies.kinds.train_head import algorithm
from compute.studies.kinds.train_head.options import HeadOptions
from compute.studies.kinds.train_head.settings import HeadSettings, make_settings
from compute.studies.training.left_out import refuse_in_version_1
from p2p_aios.types.studies import StudyKind


def _settle(options: HeadOptions) -> HeadSettings:
    refuse_in_version_1(options.leave_site_out)
    settings = make_settings(options)
    if settings.texts:
        find_base(settings.texts.feature.base).check_version(1)
    return _in_first_arithmetic(settings)


def _in_first_arithmetic(settings: HeadSettings) -> HeadSettings:
    images = settings.images and with_arithmetic(settings.images, 1)
    texts = settings.texts and with_arithmetic(settings.texts, 1)
    return replace(settings, images=images, texts=texts)


ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("train-head", 1),
    settings=HeadSettings,
    settle=_settle,
    downgrade=_in_first_arithmetic,
    discloses=algorithm.say_what_fit_discloses,
    steps_max=252,
)
