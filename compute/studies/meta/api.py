"""The front door for the kinds of study. Their reports use `compute.studies.meta.report`."""

from compute.studies.meta.consent import (
    OWN_CONSENT,
    check_method,
    discloses,
    find_concerns,
    hide_events,
    require_consent,
)
from compute.studies.meta.pooling import METHODS
from compute.studies.meta.steps import STEPS_MAX, pool_fits
