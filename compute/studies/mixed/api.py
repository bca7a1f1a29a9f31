"""The front door for the kinds of study. Their reports use `compute.studies.mixed.report`."""

from compute.studies.mixed.consent import OWN_CONSENT, check_sites, discloses
from compute.studies.mixed.fitting import STEPS_MAX, fit_mixed
from compute.studies.mixed.formula import split_random
