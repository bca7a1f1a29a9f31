"""What is needed to verify the stored studies of earlier versions of `score`."""

from dataclasses import replace
from typing import Final

from compute.studies.kinds.score.algorithm import ALGORITHM
from compute.studies.scoring.questions import ScoreSettings, ScoreSettingsV3

VERSIONS: Final = {
    1: replace(ALGORITHM, settings=ScoreSettings, steps_max=46),
    2: replace(ALGORITHM, settings=ScoreSettings),
    3: replace(ALGORITHM, settings=ScoreSettingsV3),
    4: ALGORITHM,
}
