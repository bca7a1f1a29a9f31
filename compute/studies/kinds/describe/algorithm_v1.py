"""Version 1 of `describe`, for the studies and sites of release 0.13.0.

It has no `--numeric`, no `--tests`, and no bounds for a level that covers rare values.
"""

from dataclasses import replace
from typing import Final

from compute.studies.algorithm import Asking, StudyFacts
from compute.studies.kinds.describe import algorithm
from compute.studies.kinds.describe.algorithm import DescribeSettings
from compute.studies.kinds.describe.options import DescribeOptions
from compute.studies.result import StudyResult
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def make_settings(options: DescribeOptions) -> DescribeSettings:
    """Read the options. Raises Invalid(`study_malformed`) for `--numeric` and `--tests`."""
    asked = algorithm.make_settings(options)
    if asked.measured:
        raise Invalid("study_malformed", "--numeric needs a release after 0.13.0 at every site")
    if asked.has_tests:
        raise Invalid("study_malformed", "--tests needs a release after 0.13.0 at every site")
    return DescribeSettings(asked.columns, asked.by, asked.categorical, asked.reference)


def conduct(settings: DescribeSettings, study: StudyFacts) -> Asking[StudyResult]:
    result = yield from algorithm.conduct(settings, study)
    categories = result.tables["categories"].before("count_min")
    return replace(result, tables={**result.tables, "categories": categories})


ALGORITHM: Final = replace(
    algorithm.ALGORITHM,
    kind=StudyKind("describe", 1),
    settings=DescribeSettings,
    settle=make_settings,
    conduct=conduct,
    steps_max=60,
)
