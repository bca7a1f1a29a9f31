"""Version 1 of `train`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train import algorithm
from compute.studies.kinds.train.options import TrainOptions
from compute.studies.training.left_out import refuse_in_version_1
from compute.studies.training.settings import TrainSettings, make_settings
from p2p_aios.types.studies import StudyKind


def _settle(options: TrainOptions) -> TrainSettings:
    refuse_in_version_1(options.leave_site_out)
    return make_settings(options)


ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("train", 1),
    settings=TrainSettings,
    settle=_settle,
    discloses=algorithm.say_what_fit_discloses,
    steps_max=252,
)
