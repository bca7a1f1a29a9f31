"""Who may send which action on a private network.

A rule can name its senders itself (`Rule.senders`), as those of `learning` do. Otherwise they stand
in the table here. Both are part of version 2 of `membership`. What neither names, nobody may send.
"""

from typing import Any, Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapter import Rule, SenderKind
from p2p_aios.ledger.membership import records
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.types import (
    activation,
    agents,
    answers,
    audit,
    cardchecks,
    compute,
    contracts,
    datasets,
    governance,
    grants,
    membership,
    money,
    oracle,
    registry,
    sites,
    standards,
    storage,
    studies,
)
from p2p_aios.types.action import Action
from p2p_aios.types.governance import CastVote, DelegateVotes, ExecuteProposal, SubmitProposal
from p2p_aios.types.membership import MemberRole
from p2p_aios.units import Address

_ACTIONS: Final[dict[tuple[SenderKind, ...], tuple[type[Action], ...]]] = {
    ("anybody",): (membership.AcceptInvitation,),
    ("validator", "site", "researcher", "auditor"): (membership.NameMember, membership.ClaimNode),
    ("validator",): (
        *(membership.DecideMembership, membership.InviteMember, membership.RevokeInvitation),
        *(activation.AdoptChapter, registry.RegisterValidator, registry.RetireValidator),
        *(registry.ReturnValidator, registry.BackValidator, registry.ReportEvidence),
        storage.OfferStorage,
    ),
    ("seat",): (
        *(registry.SetBeaconAnchor, oracle.SealDormant, oracle.ReportDormant, audit.SealOutput),
        *(audit.ReportOutput, cardchecks.SealCard, cardchecks.ReportCard, standards.SealAudit),
        *(standards.ReportAudit, answers.SealDispute, answers.ReportDispute),
    ),
    ("validator", "owner"): (money.Transfer,),
    ("site",): (
        *(compute.RegisterWorker, compute.RetireWorker, compute.SubmitReceipt),
        *(studies.OfferStudies, studies.JoinStudy, studies.AnswerStep, studies.SignResult),
        *(studies.StopStudy, sites.DescribeSite, sites.ReportPresence),
    ),
    ("researcher",): (
        *(studies.SubmitStudy, studies.CancelStudy, compute.SubmitJob, standards.PublishStandard),
        *(standards.OrderAudit, agents.RegisterAgent, agents.RenewAgent, agents.RetireAgent),
        *(agents.WithdrawAgentBond, agents.CollectVoucher),
    ),
    ("validator", "site", "researcher"): (
        *(datasets.RegisterDataset, cardchecks.OrderCheck, contracts.DeployContract),
        *(contracts.CallContract, storage.OrderStorage, storage.ExtendStorage, storage.EndStorage),
        *(grants.GrantFile, grants.RevokeGrants, grants.PassKey, storage.WithdrawStorage),
        *(storage.ConfirmColumn, storage.ProveStorage, storage.ReportReads, agents.FundDeposit),
        *(agents.CloseDeposit, agents.WithdrawDeposit, answers.DisputeAnswer),
    ),
    ("validator", "site", "researcher", "owner"): (
        *(governance.SubmitProposal, governance.CastVote, governance.DelegateVotes),
        *(governance.ExecuteProposal, governance.CancelProposal),
    ),
}
SENDERS: Final = {action: who for who, actions in _ACTIONS.items() for action in actions}


def check_permission(rule: Rule[Any], state: State, sender: Address, action: Action) -> None:
    """Raises Invalid: `role_missing`, `power_insufficient`, `proposal_closed`."""
    if isinstance(action, SubmitProposal | CastVote | DelegateVotes) and records.is_removed(
        state, sender
    ):
        raise Invalid("power_insufficient", "a removed member has no vote in the DAO")
    if (
        isinstance(action, CastVote | ExecuteProposal)
        and action.proposal <= records.roster_of(state).void_proposals
    ):
        raise Invalid("proposal_closed", "the proposal is older than the removal of a voter")
    if records.is_private(state):
        allowed = rule.senders or SENDERS.get(rule.action, ())
        _require(state, sender, allowed, f"send {rule.action.__name__}")
        for site in action.named_sites():
            _require(state, site, ("site",), "be named as a site")
    elif _gives_weight(state, action) and state.require(records.MEMBERS).has(sender):
        _require(state, sender, ("validator",), "be or back a validator")


def _gives_weight(state: State, action: Action) -> bool:
    """Whether one validator could gain seats or weight by it, through sites that it invites."""
    if isinstance(action, registry.BackValidator):
        return action.validator is not None and records.membership_terms(state).one_invites
    return isinstance(action, registry.RegisterValidator)


def _require(state: State, account: Address, allowed: tuple[SenderKind, ...], wish: str) -> None:
    if not any(_is(state, account, who) for who in allowed):
        why = f"{format_address(account)} cannot {wish}: that is for the role"
        roles = " or ".join(allowed) or "of nobody"
        raise Invalid("role_missing", f"{why} {roles}; see `aios network members`")


def _is(state: State, account: Address, who: SenderKind) -> bool:
    match who:
        case "anybody":
            return True
        case "seat":
            return state.get(VALIDATORS, account) is not None
        case "owner":
            return records.is_owner(state, account)
    return records.has_role(state, account, MemberRole[who.upper()])
