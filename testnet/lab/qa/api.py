"""The front door of the trials."""

from testnet.lab.qa.campaign import PAGE, Campaign, run_campaign
from testnet.lab.qa.report import meets_target, summary_of
