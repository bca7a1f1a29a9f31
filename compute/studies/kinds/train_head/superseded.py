"""What is needed to verify the stored studies of earlier versions of `train-head`."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.train_head.algorithm import ALGORITHM
from compute.studies.kinds.train_head.settings import HeadSettings

VERSIONS: Final = {
    1: replace(ALGORITHM, settings=HeadSettings, steps_max=252),
    2: ALGORITHM,
    3: ALGORITHM,
    4: ALGORITHM,
}
