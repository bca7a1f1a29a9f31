"""Who may send which action on a private network. What the table does not name, nobody may send."""

from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.membership import records
from p2p_aios.ledger.registry.records import VALIDATORS
from p2p_aios.ledger.state import State
from p2p_aios.types.action import Action
from p2p_aios.types.governance import CastVote, DelegateVotes, ExecuteProposal, SubmitProposal
from p2p_aios.types.membership import MemberRole
from p2p_aios.types.registry import RegisterValidator
from p2p_aios.units import Address

_ACTIONS: Final = {
    "anybody": "AcceptInvitation",
    "validator site researcher auditor": "NameMember ClaimNode",
    "validator": """DecideMembership InviteMember RevokeInvitation AdoptChapter RegisterValidator
        RetireValidator ReturnValidator BackValidator ReportEvidence OfferStorage AcceptBases""",
    "seat": """SetBeaconAnchor SealDormant ReportDormant SealOutput ReportOutput SealCard ReportCard
        InspectUpdates SealResult AttestRound SealAudit ReportAudit SealDispute ReportDispute""",
    "validator owner": "Transfer",
    "site": """RegisterWorker RetireWorker SubmitReceipt CommitUpdate RevealUpdate
        DeclineSeat AdvertiseKeys ShareSeeds UnmaskSum OfferRows WithdrawRows RevealRows
        OfferStudies JoinStudy AnswerStep SignResult StopStudy DescribeSite ReportPresence
        DecideTask""",
    "researcher": """SubmitTask CancelTask SubmitStudy CancelStudy SubmitJob ImportModel
        PublishStandard OrderAudit RegisterAgent RenewAgent RetireAgent WithdrawAgentBond
        CollectVoucher""",
    "validator site researcher": """RegisterDataset OrderCheck DeployContract CallContract
        OrderStorage ExtendStorage EndStorage GrantFile RevokeGrants PassKey WithdrawStorage
        ConfirmColumn ProveStorage ReportReads FundDeposit CloseDeposit WithdrawDeposit
        DisputeAnswer""",
    "validator site researcher owner": """SubmitProposal CastVote DelegateVotes ExecuteProposal
        CancelProposal""",
}
SENDERS: Final = {name: who.split() for who, names in _ACTIONS.items() for name in names.split()}
"""By action. Beside the roles, `owner` is the owner of an active validator. `seat` is a key that is
or was a validator: a quorum may need it after its removal, and these rules check its seat."""


def check_permission(state: State, sender: Address, action: Action) -> None:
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
    name = type(action).__name__
    if records.is_private(state):
        _require(state, sender, SENDERS.get(name, []), f"send {name}")
        for site in action.named_sites():
            _require(state, site, ["site"], "be named as a site")
    elif isinstance(action, RegisterValidator) and state.require(records.MEMBERS).has(sender):
        # Or one validator could add further ones, by inviting them as sites.
        _require(state, sender, SENDERS[name], "validate")


def _require(state: State, account: Address, allowed: list[str], wish: str) -> None:
    if not any(_is(state, account, who) for who in allowed):
        why = f"{format_address(account)} cannot {wish}: that is for the role"
        roles = " or ".join(allowed) or "of nobody"
        raise Invalid("role_missing", f"{why} {roles}; see `aios network members`")


def _is(state: State, account: Address, who: str) -> bool:
    match who:
        case "anybody":
            return True
        case "seat":
            return state.get(VALIDATORS, account) is not None
        case "owner":
            return records.is_owner(state, account)
    roles = records.member_record(state, account).roles
    return state.require(records.MEMBERS).has(account) and MemberRole[who.upper()] in roles
