"""Lists with a limited number of places: nobody may keep others out by filling them.

A new list fails here, until somebody has thought about what happens when it is full.
"""

from typing import Final, get_args, get_origin, get_type_hints

from p2p_aios.codec.limits import Size
from p2p_aios.ledger.chapters import RULEBOOK

MANY: Final = 64
"""Shorter lists belong to one thing."""
CONTESTED: Final = {
    "AbsentWorkers.workers": "one for each worker",
    "AgentIndex.open": "it does help, while validators judge them: see docs/concepts/limits.md",
    "AuditIndex.fresh": "holds all jobs that can be paid in one block",
    "AuditIndex.open": "a more valuable job gets the place",
    "AuditIndex.sealed": "as `open`",
    "CheckIndex.open": "a higher surcharge gets the place",
    "ConfidentialWorker.parts": "it does help: see docs/concepts/job-threat-model.md",
    "DueParts.jobs": "further parts get a later deadline",
    "PartHolders.workers": "four times as many as there are workers, each with a bond",
    "Departures.addresses": "four times as many as there are validators, each with a bond",
    "FairnessIndex.open": "it does help, for five minutes: see docs/concepts/limits.md",
    "FileGrants.passed": "only workers that the chain has drawn, until they have trained",
    "JobIndex.assigned": "a higher payment gets the place",
    "JobIndex.standing": "one for each worker",
    "JobIndex.waiting": "a higher payment gets the place",
    "LearningTask.declined": "the earliest are forgotten, and can decline again",
    "ProviderIndex.active": "a higher bond gets the place",
    "ProviderIndex.handing": "as `leaving`",
    "ProviderIndex.leaving": "each has a bond, and must go after a day",
    "RowOffer.returned": "the largest ranges stay",
    "TaskApprovals.sites": "one for each worker",
    "TaskDebts.debts": "the smallest debts are forgotten first",
    "TaskIndex.open": "a task that locks more gets the place",
    "TaskIndex.recent": "only for people who look around",
    "TrainingIndex.open": "it does help: see docs/concepts/job-threat-model.md",
    "ValidatorIndex.addresses": "a higher bond gets the place of one without influence",
    "WorkerIndex.places": "a higher bond gets the place",
}
"""Strangers compete for these places. Why does it not help to fill them?"""
OWN: Final = {
    "Accusation.keys",
    "ActiveChapters.active",
    "ActiveChapters.coming",
    "ChannelIndex.names",
    "Committee.members",
    "Dao.scheduled",
    "FileGrants.given",
    "InvitationRecord.inviters",
    "JobAudit.findings",
    "LearningRound.members",
    "LearningRound.seats",
    "MemberIndex.accounts",
    "MemberRoster.ended",
    "MemberRoster.open",
    "MemberRoster.removed",
    "OpenVotes.votes",
    "Oracle.reporters",
    "PostedShares.by_member",
    "ProposalRecord.effects",
    "ReadCheck.reports",
    "StudyAgreement.joins",
    "StudyRecord.messages",
    "StudyRecord.notes",
    "StudyRecord.signatures",
    "StudyRecord.sites",
    "StudyStep.messages",
    "Supply.held",
    "SupplyHistory.steps",
    "TrainingAudit.reports",
    "Validator.fault_epochs",
    "Worker.parts",
}
"""The chain, a committee or one owner decides who is in these lists."""


def test_every_limited_list_has_an_answer_to_crowds() -> None:
    found = {
        f"{table.kind.__name__}.{name}"
        for table in RULEBOOK.tables.values()
        for name, hint in get_type_hints(table.kind, include_extras=True).items()
        if any(
            isinstance(each, Size) and each.most >= MANY
            for each in getattr(hint, "__metadata__", ())
        )
        and get_origin(get_args(hint)[0]) is tuple
    }
    assert found == CONTESTED.keys() | OWN
