"""What is needed to verify the stored studies of earlier versions of `train`."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train.algorithm import ALGORITHM
from compute.studies.training.settings import TrainSettings

VERSIONS: Final = {
    1: replace(ALGORITHM, settings=TrainSettings, steps_max=252),
    2: ALGORITHM,
    3: ALGORITHM,
    4: ALGORITHM,
}
