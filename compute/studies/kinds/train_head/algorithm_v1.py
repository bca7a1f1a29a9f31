"""Version 1 of `train-head`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train_head import algorithm
from compute.studies.kinds.train_head.options import HeadOptions
from compute.studies.kinds.train_head.settings import HeadSettings, make_settings
from compute.studies.training.left_out import refuse_in_version_1
from p2p_aios.types.studies import StudyKind


def _settle(options: HeadOptions) -> HeadSettings:
    refuse_in_version_1(options.leave_site_out)
    return make_settings(options)


ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("train-head", 1),
    settings=HeadSettings,
    settle=_settle,
    discloses=algorithm.say_what_fit_discloses,
    steps_max=252,
)
