"""The hash of a question has tags, and no names of classes, so that code can move."""

import re
from dataclasses import dataclass
from pathlib import Path

from compute.studies import census
from compute.studies.algorithm import Algorithm
from compute.studies.census import CountRows
from compute.studies.rows import RowNeeds
from p2p_aios.types.studies import StudyKind
from tests.studies.local import begin

ROOT = Path(__file__).parents[2]
RELEASED = """
AddChanges AddPowers AmountNotation AnswerLabel AssessSites BasketFeature CallApp
CategoryFeature ChatLayout CheckBuckets CheckFollowUp ClassLabel CompareAtHome CompareModels
CountBelow CountBuckets CountCells CountCrossing CountEmbedded CountExits CountHashBits
CountHeldBack CountHeldClasses CountHolders CountInScope CountLabelled CountRows CountScores
CountSites CountTerms DateFeature DateNotation DecisionRule Design DesignColumn DisclosureRules
Factor FairnessTerms FeaturesDocument FitStep FlagDifference FlowerSettings FoldRule FollowUp
GroupWish Grouping HashedColumn ImageFeature InputColumn JointQuestion LinearTerms MarkColumns
MarkFilledSites MarkNetwork ModelFormula ModelOutline NoisySum NumberFeature NumberLabel
OnEmbedded PackedQuestion PollSites PretrainedBase RegressSettings RowScope ScoreSettings
SensitiveColumn SpellColumns SpellLevels SpellNetwork SpellStart SpelledColumn StartNetwork
StartOutline SumColumns SumCox SumErrors SumEventKeys SumHistograms SumIrls SumLabels SumLosses
SumOutcome SumPredictions SumSlopes SurveyColumn TextFeature TokenFeature TrainLocally
TrainNetwork TreeLevel VectorFeature
"""
"""The names of these classes in 0.13.0. Masks and commitments of its studies depend on them."""


@dataclass(frozen=True)
class NoSettings:
    pass


def test_each_released_tag_belongs_to_one_class():
    files = [*(ROOT / "compute").rglob("*.py"), *(ROOT / "p2p_aios").rglob("*.py")]
    tags = re.findall(r'(?m)^    TAG = "(\w+)"$', "\n".join(file.read_text() for file in files))
    assert len(tags) == len(set(tags))
    assert not set(RELEASED.split()) - set(tags)


def test_a_class_can_get_another_name_but_no_other_tag(monkeypatch):
    def first_hash():
        needs = RowNeeds(("age",))
        algorithm = Algorithm(StudyKind("toy", 1), NoSettings, None, lambda _: needs, None, 1)
        return begin(algorithm, NoSettings(), 3).state

    before = first_hash()
    for tag, is_same in (("CountRows", True), ("CountPatients", False)):
        monkeypatch.setattr(census, "CountRows", type("CountPatients", (CountRows,), {"TAG": tag}))
        assert (first_hash() == before) is is_same
