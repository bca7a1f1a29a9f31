"""The door for whoever uses a site's folder. It loads neither the agent nor numpy."""

from compute.contributor.approval.desk import ID_DIGITS, FiledRequest, RequestDesk
from compute.contributor.approval.parties import fingerprint_of
from compute.contributor.approval.request import RequestParty
from compute.contributor.approval.standing import USES_MAX, StandingRule
from compute.contributor.approval.wording import describe_filed, filed_to_json
from compute.contributor.batches.activity import BatchActivity, RunningPart, read_activity
from compute.contributor.enrolment import (
    LOCK,
    PIN,
    choose_oldest_trust,
    default_folder,
    find_link,
    settle_chain,
)
from compute.contributor.last_start import WorkerStart, read_start
from compute.contributor.log import listing
from compute.contributor.log.checking import LogCheck, check_log
from compute.contributor.log.store import SiteLog
from compute.contributor.machines import WorkerMachine, count_machines, find_machines, read_cluster
from compute.contributor.owner.budget import find_account
from compute.contributor.owner.rules import add_rule, list_rule_kinds
from compute.contributor.trainings.store import RunningTraining, TrainingStore
