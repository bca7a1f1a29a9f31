"""The front door for the commands: queries, their answers, and rules that explain them.

It loads all chapters, as every client does. Code that also runs without a node imports it late.
"""

from p2p_aios.ledger.agents.disputes import trial_price
from p2p_aios.ledger.agents.queries import AgentStatus, AgentView, GetDeposit, get_deposit
from p2p_aios.ledger.agents.records import AgentRecord
from p2p_aios.ledger.agents.registry import check_serving
from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.compute.parts import envelope_of
from p2p_aios.ledger.compute.queries import Jobs, JobView, Workers, WorkerView
from p2p_aios.ledger.compute.trainings.progress import TrainingProgress
from p2p_aios.ledger.compute.trainings.queries import TrainingJobs
from p2p_aios.ledger.compute.trainings.records import TrainingJob
from p2p_aios.ledger.contracts.queries import NOBODY, ContractRecords, ListContracts, list_contracts
from p2p_aios.ledger.datasets.checks import CardChecker, CardCheckers
from p2p_aios.ledger.fairness.queries import (
    AuditStatus,
    FairnessVerdict,
    GetStandard,
    ListStandards,
    get_standard,
    list_standards,
)
from p2p_aios.ledger.fairness.records import Standard
from p2p_aios.ledger.fairness.report import FairnessReport
from p2p_aios.ledger.fairness.words import describe_limits, describe_objection
from p2p_aios.ledger.governance.lifecycle import ProposalState, has_quorum, is_passing
from p2p_aios.ledger.governance.parameters import ParameterUnit, unit_of, value_text
from p2p_aios.ledger.governance.queries import (
    DaoView,
    GetChannel,
    GetPower,
    ListProposals,
    PowerView,
    ProposalSummaries,
    ProposalSummary,
    ProposalView,
    get_channel,
    get_dao,
    get_power,
    list_proposals,
)
from p2p_aios.ledger.governance.records import NAME as GOVERNANCE_CHAPTER
from p2p_aios.ledger.governance.records import PollVote
from p2p_aios.ledger.learning.approvals import APPROVAL_DAYS, TaskSites
from p2p_aios.ledger.learning.bases import list_bases
from p2p_aios.ledger.learning.income import RoundIncome, SeatIncome
from p2p_aios.ledger.learning.models import GetModel, get_model
from p2p_aios.ledger.learning.private import seats_needed
from p2p_aios.ledger.learning.queries import (
    GetRowOffer,
    Rounds,
    RoundView,
    Tasks,
    TaskView,
    get_row_offer,
)
from p2p_aios.ledger.learning.reasons import BondState
from p2p_aios.ledger.learning.records import RoundPhase
from p2p_aios.ledger.learning.seating import obstacle_of
from p2p_aios.ledger.learning.tasks import WAIT_BLOCKS_MAX
from p2p_aios.ledger.membership.invitations import INVITATION_DAYS_MAX
from p2p_aios.ledger.membership.naming import check_name
from p2p_aios.ledger.membership.queries import (
    Invitations,
    MembersView,
    NamedMember,
    list_invitations,
    list_members,
)
from p2p_aios.ledger.membership.records import NAME as MEMBERSHIP_CHAPTER
from p2p_aios.ledger.membership.records import InvitationRecord
from p2p_aios.ledger.money.projection import SupplyPoint, project_supply
from p2p_aios.ledger.money.queries import list_supply_steps
from p2p_aios.ledger.oracle.queries import OracleView, get_oracle
from p2p_aios.ledger.oracle.records import OraclePhase, Reporter
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.registry.queries import Validators, view_validator
from p2p_aios.ledger.registry.records import VALIDATORS, Validator
from p2p_aios.ledger.scores.queries import (
    ContributionView,
    GetContribution,
    GetRewards,
    KindRewardView,
    PayoutView,
    get_contribution,
    get_rewards,
)
from p2p_aios.ledger.signing import choose_terms
from p2p_aios.ledger.storage.providers import bond_for
from p2p_aios.ledger.storage.queries import ListProviders, Providers, list_providers
from p2p_aios.ledger.studies.queries import ListStudies, NumberedStudies, list_studies
from p2p_aios.ledger.studies.records import NAME as STUDIES_CHAPTER
