"""Version 1 of `fedavg`, for the studies and sites of release 0.13.0."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.fedavg import algorithm_v3
from compute.studies.kinds.fedavg.options import NetworkOptions
from compute.studies.kinds.fedavg.settings import NetworkSettings
from p2p_aios.types.studies import StudyKind


def _settle(options: NetworkOptions) -> NetworkSettings:
    settings = algorithm_v3.settle(options)
    if settings.base:
        from compute.pretrained.api import find_base

        find_base(settings.base).check_version(1)
    return settings


ALGORITHM: Final = replace(
    algorithm_v3.ALGORITHM,
    kind=StudyKind("fedavg", 1),
    settle=_settle,
    discloses=algorithm_v3.say_what_fit_discloses,
    steps_max=252,
)
