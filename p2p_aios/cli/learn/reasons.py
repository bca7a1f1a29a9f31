"""What the reason codes of seats mean (`ledger.learning.reasons`), in one sentence each."""

from typing import Final

REASONS: Final = {
    "earned": "The model became better by the update.",
    "harmful": "Without the update, the model would be better.",
    "left_out": "The model is better without the update, so the update is not in it.",
    "no_gain": "The update neither helped nor harmed.",
    "no_change": "Nothing of the update is in the model: it was zero, the aggregation left it "
    "out, or it did a little harm that may be chance.",
    "repeats_earlier_work": "The update can be made from published updates and models, without any "
    "data.",
    "model_not_better": "The new model is not better than the best earlier one, so nobody earned "
    "anything.",
    "repays_earlier_harm": "The update was good, but the contributor has harmed the model before. "
    "Its payment is used for this first.",
    "not_seated": "The account was not drawn for this round.",
    "seat_declined": "The contributor has said that it does not train in this round.",
    "update_uncommitted": "The contributor did not commit to an update in time.",
    "update_unrevealed": "The contributor committed to an update, but did not reveal it.",
    "blocks_full": "The contributor could not reveal its update, because the blocks were full.",
    "update_unavailable": "The validators could not fetch the update.",
    "update_malformed": "The file is not an update.",
    "update_misshapen": "The update has another number of parameters than the model.",
    "update_non_finite": "The update contains NaN or infinity.",
    "update_out_of_range": "A value in the update is beyond the limit of the task.",
    "update_oversized": "The file is larger than any update of this model.",
    "update_duplicate": "The update is equal to that of an earlier seat.",
    "too_few_updates": "There were too few updates for a new model. Accepted ones are paid "
    "equally.",
    "no_test_rows": "None of the secret test rows could be used. Accepted updates are paid "
    "equally.",
    "no_quorum": "The validators did not agree in time, so the round has no result.",
    "task_unfit": "The model or the test data of the task cannot be used. Accepted updates are "
    "paid equally.",
    "task_cancelled": "The submitter ended the task before any update was public.",
    "task_displaced": "Another task took the place of this one. Updates that were already public "
    "are paid equally.",
}
