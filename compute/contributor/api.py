"""The door for whoever configures or runs a site, a worker or an examiner. It loads the agent."""

from compute.contributor.config import (
    FEE_MAX,
    InvitedSite,
    OperatorCluster,
    OwnHead,
    SiteConfig,
    SiteData,
)
from compute.contributor.config_file import read_site_config
from compute.contributor.data.mapping import parse_recode, parse_rename
from compute.contributor.data.named_tables import find_origins
from compute.contributor.enrolment import default_folder, parse_chain_id, settle_source
from compute.contributor.owner.offered_rows import read_test_rows
from compute.contributor.pool.process import BatchConsent
from compute.contributor.running import prepare_offer, run_examiner, run_site
from compute.contributor.standalone.own_cluster import OwnCluster
from compute.contributor.studies.consent import StudyConsent
from compute.contributor.trust import ChainSource
from compute.privacy.consent import Consent
from compute.privacy.dp_sgd import DpSgd
