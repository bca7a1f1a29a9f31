"""The front door for speculative decoding. It loads no grammar."""

from compute.answers.drafts.choosing import check_draft, describe_misfit, open_draft, open_drafters
from compute.answers.drafts.speculator import Speculator
