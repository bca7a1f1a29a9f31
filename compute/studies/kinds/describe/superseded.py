"""What is needed to verify the stored studies of earlier versions of `describe`.

Version 1 has no `--numeric`, no `--tests`, and no bounds for a level that covers rare values.
"""

from dataclasses import replace
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.kinds.describe import algorithm
from compute.studies.kinds.describe.algorithm import ALGORITHM, DescribeSettings
from compute.studies.result import StudyResult


def conduct(settings: DescribeSettings, study: StudyFacts) -> Asking[StudyResult]:
    result = yield from algorithm.conduct(settings, study)
    categories = result.tables["categories"].before("count_min")
    return replace(result, tables={**result.tables, "categories": categories})


VERSIONS: Final = {
    1: replace(ALGORITHM, settings=DescribeSettings, conduct=conduct, steps_max=60),
    2: ALGORITHM,
    3: ALGORITHM,
    4: ALGORITHM,
}
